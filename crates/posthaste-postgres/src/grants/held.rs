//! Finds out which privileges of the documented roles this user has.

use posthaste::Error;
use posthaste::internal::grants::{Held, Object, split_columns};
use tokio_postgres::types::Type;

use super::roles::ROLES;
use crate::connection::{Params, Purpose};
use crate::table::Table;

pub(crate) async fn load(table: &Table) -> Result<Vec<Held>, Error> {
    let mut held = Vec::new();
    for (object, privilege) in ROLES.distinguishing() {
        let suffix = if let Object::Table(suffix) = object { suffix } else { "" };
        let (name, columns) = split_columns(privilege);
        let params: Params<'_> = &[
            (&table.name().schema(), Type::TEXT),
            (&table.name().derived(suffix), Type::TEXT),
            (&name, Type::TEXT),
            (&columns, Type::TEXT_ARRAY),
            (&(object == Object::Schema), Type::BOOL),
        ];
        let rows =
            table.query(Purpose::Other, "reading the privileges", include_str!("holds.sql"), params).await?;
        if rows.first().and_then(|row| row.get(0)) == Some(true) {
            held.push((object, privilege));
        }
    }
    Ok(held)
}
