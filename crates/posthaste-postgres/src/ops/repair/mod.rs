//! Applies one batch of a repair.

use posthaste::Error;
use posthaste::ops::store::{Target, unsupported};
use posthaste::ops::{Action, CANCELLED};
use tokio_postgres::types::Type;

use crate::connection::session::Purpose;
use crate::store::handle::Inner;
use crate::table::value::{count, stored_lane};

pub(crate) async fn apply(store: &Inner, action: Action, targets: &[Target]) -> Result<u64, Error> {
    let name = action.as_str();
    let ids: Vec<_> = targets.iter().map(|target| *target.id.as_uuid()).collect();
    let lanes: Vec<_> = targets.iter().map(|target| stored_lane(target.lane)).collect();
    let params = [
        (&ids as _, Type::UUID_ARRAY),
        (&lanes as _, Type::INT2_ARRAY),
        (&name as _, Type::TEXT),
        (&CANCELLED as _, Type::TEXT),
    ];
    let (sql, params) = match action {
        Action::Cancel | Action::Retry | Action::Replay => (&store.sql.change_state, &params[..]),
        Action::Redrive => (&store.sql.redrive, &params[..2]),
        Action::Discard => (&store.sql.discard, &params[..2]),
        Action::Purge => (&store.sql.delete_processed, &params[..1]),
        _ => return Err(unsupported(name)),
    };
    let rows = store.run(Purpose::Other, "changing messages", sql, params).await?;
    store.waker.wake();
    Ok(rows.first().map_or(0, |row| count(row.get(0)) as u64))
}
