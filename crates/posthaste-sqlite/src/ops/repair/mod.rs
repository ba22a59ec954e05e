//! Applies one batch of a repair.

use posthaste::Error;
use posthaste::ops::store::{Target, unsupported};
use posthaste::ops::{Action, CANCELLED};

use crate::database::Database;
use crate::list::Viewer;

pub(crate) fn apply(database: &mut Database, action: Action, targets: &[Target]) -> Result<u64, Error> {
    database.write("changing messages", |step| {
        let (sql, now, mut viewer) = (step.sql, step.now.millis, Viewer::new(step)?);
        let (mut changed, mut revises, mut fences) = (0, false, false);
        for &Target { sequence: seq, id, .. } in targets {
            // Positions are reused after a restore.
            let Some(entry) = viewer.entry(seq)?.filter(|entry| entry.info.id == id) else { continue };
            let rows = match action {
                Action::Cancel => step.execute(&sql.cancel, (seq, now, CANCELLED))?,
                Action::Retry => step.execute(&sql.retry, [seq, now])?,
                Action::Replay => step.execute(&sql.replay, [seq, now])?,
                Action::Redrive => step.execute(&sql.redrive, [seq, now])?,
                Action::Discard => step.first(&sql.discard, [seq], |_| Ok(1))?.unwrap_or(0),
                Action::Purge => step.execute(&sql.purge_processed, [seq, i64::MAX])?,
                _ => return Ok(Err(unsupported(action.as_str()))),
            };
            if rows > 0 {
                changed += 1;
                revises |= entry.parks_key || !matches!(action, Action::Discard | Action::Purge);
                fences |= action == Action::Cancel && !entry.is_delayed;
            }
        }
        if revises {
            step.execute(&sql.revise, [])?;
        }
        if fences {
            step.execute(&sql.fence_old_relays, [])?;
        }
        Ok(Ok(changed))
    })?
}
