//! Finds the rows of an adopted table that never reached the outbox.
//!
//! Such a row has no mark, or no receipt. The same is true of a row that the adoption skipped, and of a row that
//! outlived its receipt.

use super::expressions::Expressions;
use super::registry::{Adoption, Skipped};
use super::values::row_values;
use crate::database::dialect::{Dialect, Values, fill};
use crate::database::session::{Fault, Session};

/// `doctor` examines this many rows, if the key tells which are the newest.
const RECENT_ROWS: u32 = 100_000;

const FIND_UNMARKED: &str =
    "SELECT 1 FROM {source} AS NEW WHERE {examined} AND {unsent} AND {has_receipt} LIMIT 1";

pub(super) struct Missed {
    pub(super) count: u64,
    /// The condition that selects the missed rows from the backlog. `None` if they look like the skipped rows.
    pub(super) condition: Option<String>,
}

/// Queries on the rows of an adopted table.
pub(super) struct Rows<'a> {
    adoption: &'a Adoption,
    row: &'a Expressions<'a>,
    values: Values,
    /// The condition on the rows that are examined. `None` examines all, without a time limit.
    recent: Option<String>,
}

impl<'a> Rows<'a> {
    pub(super) fn all(session: &Session, adoption: &'a Adoption, row: &'a Expressions<'a>) -> Self {
        Self { adoption, row, values: row_values(session, row, adoption), recent: None }
    }

    /// Examines only the newest rows, and for a limited time.
    pub(super) async fn recent(mut self, session: &mut Session) -> Result<Self, Fault> {
        self.recent = Some("TRUE".to_owned());
        if self.row.columns.key.is_serial {
            let sql = format!(
                "SELECT {{key}} FROM {{source}} AS NEW ORDER BY {{key}} DESC LIMIT 1 OFFSET {RECENT_ROWS}"
            );
            if let Some(id) = self.number(session, &sql, "TRUE").await? {
                self.recent = Some(self.above(id));
            }
        }
        Ok(self)
    }

    /// Counts the missed rows. `None` if they cannot be distinguished from other rows.
    pub(super) async fn missed(&self, session: &mut Session) -> Result<Option<Missed>, Fault> {
        let adoption = self.adoption;
        let is_serial = self.row.columns.key.is_serial;
        let skipped = adoption.skipped.or(adoption.imports_backlog.then(Skipped::default));
        let (condition, expected) = match skipped.filter(|_| !adoption.forgets_rows()) {
            Some(Skipped { rows: 0, .. }) => (Some("TRUE".to_owned()), 0),
            Some(Skipped { last_id: Some(id), .. }) if is_serial => (Some(self.above(id)), 0),
            Some(Skipped { rows, .. }) => (None, rows),
            None if is_serial => (Some(self.after_a_receipt(session).await?), 0),
            None => return Ok(None),
        };
        let count = "SELECT count(*) FROM {source} AS NEW WHERE {examined} AND {backlog} AND {is_traceable}";
        let count = self.number(session, count, condition.as_deref().unwrap_or("TRUE")).await?;
        Ok(Some(Missed {
            count: count.unwrap_or_default().unsigned_abs().saturating_sub(expected),
            condition,
        }))
    }

    /// Whether a forwarded row has no mark.
    pub(super) async fn has_unmarked(&self, session: &mut Session) -> Result<bool, Fault> {
        Ok(self.adoption.marks_rows && self.number(session, FIND_UNMARKED, "TRUE").await?.is_some())
    }

    /// The adoption, with the record that the application overwrites marks.
    pub(super) async fn with_lost_marks(&self, session: &mut Session) -> Result<Adoption, Fault> {
        let mut adoption = self.adoption.clone();
        if adoption.loses_marks || adoption.relies_on_receipts() {
            return Ok(adoption);
        }

        // Old rows may have lost their receipts too. Only ascending keys tell them from the rows that were missed later.
        if adoption.rows_outlive_receipts()
            && (self.row.columns.key.is_serial || self.may_have_forgotten(session).await?)
        {
            adoption.may_stay_unmarked = true;
        } else {
            adoption.loses_marks = true;
        }
        Ok(adoption)
    }

    /// Whether marks have been lost for long, and a row has neither a mark nor a receipt.
    async fn may_have_forgotten(&self, session: &mut Session) -> Result<bool, Fault> {
        let sql = "SELECT 1 FROM {source} AS NEW WHERE {examined} AND {unsent} AND NOT {has_receipt} LIMIT 1";
        Ok(self.has_old_unmarked(session).await? && self.number(session, sql, "TRUE").await?.is_some())
    }

    /// Whether a row that was forwarded over an hour ago has no mark.
    async fn has_old_unmarked(&self, session: &mut Session) -> Result<bool, Fault> {
        let limit = match self.row.dialect {
            Dialect::Sqlite => "strftime('%s', 'now', '-1 hour') * 1000",
            Dialect::Postgres | Dialect::MySql => "CURRENT_TIMESTAMP - INTERVAL '1' HOUR",
        };
        let sql = format!(
            "SELECT 1 FROM {{source}} AS NEW WHERE {{examined}} AND {{unsent}} \
             AND EXISTS ({{find_receipt}} AND {{keys}}.created_at < {limit}) LIMIT 1"
        );
        Ok(self.number(session, &sql, "TRUE").await?.is_some())
    }

    /// The statement that marks the forwarded rows that have no mark.
    pub(super) fn restore_marks(&self) -> String {
        fill("UPDATE {source} AS NEW SET {mark} WHERE {unsent} AND {has_receipt}", &self.values).concat()
    }

    /// Whether a forwarded row has its mark.
    pub(super) async fn has_marked(&self, session: &mut Session) -> Result<bool, Fault> {
        let sql =
            "SELECT 1 FROM {source} AS NEW WHERE {examined} AND NOT ({unsent}) AND {has_receipt} LIMIT 1";
        Ok(self.number(session, sql, "TRUE").await?.is_some())
    }

    /// Whether an unsent row with a receipt has a key that could come from a counter, which is any but a UUID.
    pub(super) async fn has_unmarked_without_uuid(&self, session: &mut Session) -> Result<bool, Fault> {
        let condition = format!("NOT ({})", self.row.has_uuid_key());
        Ok(self.number(session, FIND_UNMARKED, &condition).await?.is_some())
    }

    /// Whether the first row looks like that of a new table. It is unsent, and has the first id or no receipt.
    pub(super) async fn may_have_restarted(&self, session: &mut Session) -> Result<bool, Fault> {
        let sql = "SELECT 1 FROM {source} AS NEW WHERE {key} = (SELECT min({key_name}) FROM {source}) \
                   AND {unsent} AND ({key} <= 1 OR NOT {has_receipt})";
        Ok(self.number(session, sql, "TRUE").await?.is_some())
    }

    /// The query for [`Skipped`].
    pub(super) fn skipped(&self) -> String {
        let last_id = if self.row.columns.key.is_serial { "max({key})" } else { "NULL" };
        let sql = format!(
            "SELECT count(*), {last_id} FROM {{source}} AS NEW WHERE {{backlog}} AND {{is_traceable}}"
        );
        fill(&sql, &self.values).concat()
    }

    /// The condition that selects the rows that should still have a receipt. Receipts expire in order, so a row that
    /// follows one with a receipt must have one too. Concurrent producers disturb that order slightly, so the receipts
    /// that expire next do not count.
    async fn after_a_receipt(&self, session: &mut Session) -> Result<String, Fault> {
        let margin = if self.row.dialect == Dialect::Sqlite {
            ""
        } else {
            "AND {keys}.created_at > LEAST((SELECT min(created_at) FROM {keys}) + INTERVAL '1' MINUTE, \
             CURRENT_TIMESTAMP - INTERVAL '5' MINUTE)"
        };
        let first = format!(
            "SELECT min({{key}}) FROM {{source}} AS NEW WHERE {{backlog}} AND {{key}} > (SELECT {{key}} FROM {{source}} AS NEW \
             WHERE {{examined}} AND EXISTS ({{find_receipt}} {margin}) ORDER BY {{key}} LIMIT 1)"
        );
        let after =
            self.adoption.skipped.and_then(|it| it.last_id).map_or("TRUE".to_owned(), |id| self.above(id));
        Ok(self.number(session, &first, &after).await?.map_or("FALSE".to_owned(), |id| self.above(id - 1)))
    }

    fn above(&self, id: i64) -> String {
        format!("{} > {id}", self.row.of(&self.row.columns.key))
    }

    /// The result of a query in which `{examined}` stands for `condition` and the limit to recent rows.
    async fn number(
        &self,
        session: &mut Session,
        template: &str,
        condition: &str,
    ) -> Result<Option<i64>, Fault> {
        let examined = format!("{condition} AND {}", self.recent.as_deref().unwrap_or("TRUE"));
        let sql = fill(template, &[&[("examined", Some(examined))], &self.values[..]].concat()).concat();
        let sql = if self.recent.is_some() { self.row.dialect.time_limited(&sql) } else { sql };
        Ok(session.query(&sql).await?.first().and_then(|row| row[0].parse().ok()))
    }
}
