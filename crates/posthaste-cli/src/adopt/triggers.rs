//! Recognizes the triggers of an adoption by their code, because schema tools rename and copy them.

use super::catalog::{is_true, query};
use super::files::sql;
use super::registry::{Adoption, RECEIPT};
use crate::database::dialect::Dialect;
use crate::database::session::{Fault, Name, Row, Session, fields};

/// The start of an adoption's name.
const PREFIX: &str = "posthaste_";
/// The number of hexadecimal digits in an adoption's name, and in its token.
const DIGITS: usize = 8;

/// What a trigger does for an adoption.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// Marks a row as sent, on MySQL.
    Mark,
    /// Calls the adoption's routine, and writes a receipt.
    Forward,
    /// Deletes the row of an expired receipt.
    Prune,
    /// Calls the routine, but is the user's own.
    Caller,
}

pub(super) struct Trigger {
    pub(super) name: String,
    pub(super) is_enabled: bool,
    /// The user whose privileges it has.
    pub(super) owner: String,
    pub(super) code: String,
    pub(super) table: Name,
    /// The trigger's function. Only PostgreSQL has trigger functions.
    pub(super) function: Name,
    /// Whether a partition inherits the trigger from its parent table.
    pub(super) is_inherited: bool,
}

impl Trigger {
    pub(super) async fn on(session: &mut Session, table: &Name) -> Result<Vec<Self>, Fault> {
        Self::list(session, &table.schema, Some(&table.table)).await
    }

    /// The triggers in a schema. On PostgreSQL, that is the schema of their function.
    pub(super) async fn in_schema(session: &mut Session, schema: &str) -> Result<Vec<Self>, Fault> {
        Self::list(session, schema, None).await
    }

    /// The triggers of an adoption, on any table.
    pub(super) async fn of(session: &mut Session, adoption: &Adoption) -> Result<Vec<(Role, Self)>, Fault> {
        let home = session.own("").schema;
        let mut all = Self::in_schema(session, &home).await?;

        // MySQL cannot move a table with triggers to another database.
        let source = adoption.source(session);
        if session.dialect == Dialect::MySql && source.schema != home {
            all.extend(Self::in_schema(session, &source.schema).await?);
        }
        Ok(all.into_iter().filter_map(|trigger| Some((trigger.role(session, adoption)?, trigger))).collect())
    }

    async fn list(session: &mut Session, schema: &str, table: Option<&str>) -> Result<Vec<Self>, Fault> {
        let dialect = session.dialect;
        let values = vec![
            ("schema", Some(dialect.literal(schema))),
            ("table", table.map(|table| dialect.literal(table))),
            ("if_all", table.is_none().then(String::new)),
        ];
        let trigger = |row: Row| {
            let [name, is_enabled, owner, code, schema, table, function_schema, function, is_inherited] =
                fields(row);
            Self {
                name,
                is_enabled: is_true(&is_enabled),
                owner,
                code,
                table: Name { schema, table },
                function: Name { schema: function_schema, table: function },
                is_inherited: is_true(&is_inherited),
            }
        };
        let rows = query(session, sql!(dialect, "triggers"), &values).await?;
        Ok(rows.into_iter().map(trigger).collect())
    }

    pub(super) fn role(&self, session: &Session, adoption: &Adoption) -> Option<Role> {
        let reads_receipt =
            ["substr(OLD.key", "substr(OLD.idempotency_key"].iter().any(|it| self.code.contains(it));
        if reads_receipt && self.code.contains(&adoption.receipt_prefix()) {
            return Some(Role::Prune);
        }

        // A copy of the schema has an adoption of the same name.
        let is_in_scope = match session.dialect {
            Dialect::Postgres => self.function.schema == session.own("").schema,
            Dialect::MySql | Dialect::Sqlite => self.table.schema == adoption.source(session).schema,
        };
        let (name, role) = self.adoption()?;
        (is_in_scope && name == adoption.name).then_some(role)
    }

    /// The name of the adoption for which the trigger handles new rows, and the trigger's role. The adoption can belong
    /// to another outbox.
    pub(super) fn adoption(&self) -> Option<(&str, Role)> {
        let names = self.code.match_indices(PREFIX).filter_map(|(start, _)| {
            let (name, rest) = self.code[start..].split_at_checked(PREFIX.len() + DIGITS)?;
            name[PREFIX.len()..].bytes().all(|byte| byte.is_ascii_hexdigit()).then_some((name, rest))
        });
        if let Some((name, _)) = names.clone().find(|(_, rest)| is_call(rest)) {
            return Some((name, if self.token().is_some() { Role::Forward } else { Role::Caller }));
        }

        let sets_state = |name: &&str| self.code.contains(&format!("SET @`{name}` = "));
        names.map(|(name, _)| name).find(sets_state).map(|name| (name, Role::Mark))
    }

    /// The token in the receipts that it writes.
    pub(super) fn token(&self) -> Option<&str> {
        self.code.split_once(RECEIPT)?.1.get(..DIGITS)
    }

    /// Whether it forwards rows into the session's outbox.
    pub(super) fn feeds_outbox(&self, session: &Session) -> bool {
        let keys = session.own("key");
        let inserts_into = |table: String| self.code.contains(&format!("INSERT INTO {table} ("));
        matches!(self.adoption(), Some((_, Role::Forward)))
            && (inserts_into(keys.qualified(session.dialect))
                || self.table.schema == keys.schema && inserts_into(session.dialect.quote(&keys.table)))
    }
}

/// Whether the text after an adoption's name makes it a call of its routine, which is a view on SQLite.
fn is_call(text: &str) -> bool {
    let Some(rest) = text.strip_prefix("_enqueue") else { return false };
    let arguments = rest.trim_start_matches(['"', '`']).trim_start().to_ascii_lowercase();
    ["(", "values", "select"].iter().any(|start| arguments.starts_with(start))
}
