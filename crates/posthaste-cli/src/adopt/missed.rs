//! Finds the rows of an adopted table that never reached the outbox.
//!
//! Such a row has no mark, or no receipt. The same is true of a row that the adoption skipped, and of a row that
//! outlived its receipt.

use super::expressions::Expressions;
use super::registry::{Adoption, Skipped};
use super::status_counts::StatusCounts;
use super::values::row_values;
use crate::database::dialect::{Dialect, Values, fill};
use crate::database::session::{Fault, Row, Session, fields};

/// `doctor` examines this many rows, if the key tells which are the newest.
const RECENT_ROWS: u32 = 100_000;

const FIND_UNMARKED: &str =
    "SELECT 1 FROM {source} AS NEW WHERE {examined} AND {unsent} AND {has_receipt} LIMIT 1";
const FIND_WITHOUT_RECEIPT: &str =
    "SELECT 1 FROM {source} AS NEW WHERE {examined} AND NOT {has_receipt} LIMIT 1";
const COUNT_BACKLOG: &str =
    "SELECT count(*) FROM {source} AS NEW WHERE {examined} AND {backlog} AND {is_traceable}";

pub(super) struct Missed {
    pub(super) count: u64,
    /// Further rows, which were either missed or have outlived their receipts.
    pub(super) uncertain: u64,
    /// The condition that selects the missed rows from the backlog. `None` if they look like the skipped rows.
    pub(super) condition: Option<String>,
}

impl Missed {
    /// Adds a condition to that on the missed rows.
    pub(super) fn and(&self, condition: &str) -> String {
        format!("{} AND {condition}", self.condition.as_deref().unwrap_or("TRUE"))
    }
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

    /// Counts the missed rows. `None` if they cannot be distinguished from other rows. `uncertain` is the condition from
    /// [`uncertain`](Self::uncertain).
    pub(super) async fn missed(
        &self,
        session: &mut Session,
        uncertain: Option<&str>,
    ) -> Result<Option<Missed>, Fault> {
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

        let selected = condition.as_deref().unwrap_or("TRUE");
        let total = self.count(session, selected).await?.saturating_sub(expected);
        let uncertain = match uncertain.filter(|_| total > 0) {
            Some(uncertain) => self.count(session, &format!("{selected} AND {uncertain}")).await?.min(total),
            None => 0,
        };
        Ok(Some(Missed { count: total - uncertain, uncertain, condition }))
    }

    /// The condition on the rows whose custom status may have been set after they were sent. `None` if a row without a
    /// receipt is a missed one regardless of its status.
    pub(super) fn maybe_sent(&self) -> Option<String> {
        let applies = self.row.columns.default_status().is_some() || self.adoption.rows_outlive_receipts();
        self.row.has_custom_status().filter(|_| applies)
    }

    /// The condition on the rows with a custom status that cannot be told from sent rows. `None` if there can be none.
    pub(super) async fn uncertain(&self, session: &mut Session) -> Result<Option<String>, Fault> {
        let Some(is_custom) = self.row.has_custom_status() else { return Ok(None) };
        if self.maybe_sent().is_none() && !self.may_have_changed_earlier_rows(session).await? {
            return Ok(None);
        }

        let find = "SELECT 1 FROM {source} AS NEW WHERE {examined} AND {backlog} LIMIT 1";
        if self.number(session, find, &is_custom).await?.is_none() {
            return Ok(Some(is_custom));
        }
        if self.has_forgotten_nothing(session).await? {
            return Ok(None);
        }

        Ok(Some(match self.last_uncertain_id(session).await? {
            Some(id) => format!("({is_custom} AND NOT {})", self.above(id)),
            None => is_custom,
        }))
    }

    /// The key above which every forwarded row still has its receipt.
    async fn last_uncertain_id(&self, session: &mut Session) -> Result<Option<i64>, Fault> {
        if !self.row.columns.key.is_serial {
            return Ok(None);
        }

        // A row that follows one with a receipt would have one too. But an import gives new receipts to old rows.
        if let Some(last_import) = self.adoption.last_id_at_import {
            let first = self.first_with_receipt(session, "TRUE").await?;
            return Ok(first.map(|first| first.max(last_import)));
        }
        if self.row.columns.default_status().is_some() {
            return Ok(None);
        }

        let lowest =
            "SELECT {key} FROM {source} AS NEW WHERE {examined} AND {has_receipt} ORDER BY {key} LIMIT 1";
        let Some(first) = self.number(session, lowest, "TRUE").await? else { return Ok(None) };

        // Without that record, a sent row without a receipt shows disorder, and an unsent row with one shows that the
        // application changes statuses.
        let find = "SELECT 1 FROM {source} AS NEW WHERE {examined} AND ({unsent}) = ({has_receipt}) LIMIT 1";
        let irregular = self.number(session, find, &self.above(first - 1)).await?;
        Ok(irregular.is_none().then_some(first))
    }

    /// Whether the application sets custom statuses, and some rows from before the adoption are no longer marked as sent.
    async fn may_have_changed_earlier_rows(&self, session: &mut Session) -> Result<bool, Fault> {
        match self.adoption.sent_rows_at_start {
            Some(at_start @ 1..) if self.adoption.has_custom_statuses => {
                Ok(self.count_sent_without_receipt(session).await? < at_start)
            }
            _ => Ok(false),
        }
    }

    /// Whether no row has outlived its receipt, and the rows from before the adoption are still marked as sent.
    async fn has_forgotten_nothing(&self, session: &mut Session) -> Result<bool, Fault> {
        let Some(at_start) = self.adoption.sent_rows_at_start else { return Ok(false) };
        let first_receipt = "SELECT 1 FROM {keys} WHERE {receipt_column} = {first_receipt}";
        let has_all_receipts = !self.adoption.rows_outlive_receipts()
            || session.count(&self.fill(first_receipt, "TRUE")).await? > 0;
        Ok(has_all_receipts && self.count_sent_without_receipt(session).await? == at_start)
    }

    pub(super) async fn count_sent_without_receipt(&self, session: &mut Session) -> Result<u64, Fault> {
        let sql =
            "SELECT count(*) FROM {source} AS NEW WHERE {examined} AND NOT ({unsent}) AND NOT {has_receipt}";
        Ok(self.number(session, sql, "TRUE").await?.unwrap_or_default().unsigned_abs())
    }

    /// The custom statuses of the rows in the backlog that meet a condition.
    pub(super) async fn statuses_in_backlog(
        &self,
        session: &mut Session,
        condition: &str,
    ) -> Result<StatusCounts, Fault> {
        self.custom_statuses_where(session, "{backlog}", condition).await
    }

    /// The custom statuses of the rows that have a receipt.
    pub(super) async fn custom_statuses(&self, session: &mut Session) -> Result<StatusCounts, Fault> {
        self.custom_statuses_where(session, "{has_receipt}", "TRUE").await
    }

    pub(super) async fn all_custom_statuses(&self, session: &mut Session) -> Result<StatusCounts, Fault> {
        self.custom_statuses_where(session, "TRUE", "TRUE").await
    }

    /// The custom statuses of the rows that were certainly missed, and meet a condition.
    pub(super) async fn statuses_of_missed(
        &self,
        session: &mut Session,
        condition: &str,
    ) -> Result<StatusCounts, Fault> {
        let uncertain = self.uncertain(session).await?;
        let missed = self.missed(session, uncertain.as_deref()).await?;
        let Some(missed) = missed.filter(|it| it.count > 0) else { return Ok(StatusCounts::default()) };

        let is_certain = uncertain.map_or("TRUE".to_owned(), |uncertain| format!("NOT {uncertain}"));
        self.statuses_in_backlog(session, &missed.and(&format!("{is_certain} AND {condition}"))).await
    }

    /// Whether a row has a custom status, but no receipt.
    pub(super) async fn has_custom_without_receipt(&self, session: &mut Session) -> Result<bool, Fault> {
        let Some(is_custom) = self.row.has_custom_status() else { return Ok(false) };
        Ok(self.number(session, FIND_WITHOUT_RECEIPT, &is_custom).await?.is_some())
    }

    /// Whether an unsent row has the default status.
    pub(super) async fn has_default_status(&self, session: &mut Session) -> Result<bool, Fault> {
        let Some(is_reset) = self.row.is_reset("NEW.") else { return Ok(false) };
        let sql = "SELECT 1 FROM {source} AS NEW WHERE {examined} LIMIT 1";
        Ok(self.number(session, sql, &is_reset).await?.is_some())
    }

    /// Whether a forwarded row has the default status again.
    pub(super) async fn has_lost_marks(&self, session: &mut Session) -> Result<bool, Fault> {
        let Some(is_reset) = self.row.is_reset("NEW.") else { return Ok(false) };
        Ok(self.number(session, FIND_UNMARKED, &is_reset).await?.is_some())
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
        let Some(is_reset) = self.row.is_reset("NEW.") else { return Ok(false) };
        Ok(self.has_old_receipt(session, &is_reset).await?
            && self.number(session, FIND_WITHOUT_RECEIPT, &is_reset).await?.is_some())
    }

    /// Whether a row that meets a condition was forwarded over an hour ago.
    async fn has_old_receipt(&self, session: &mut Session, condition: &str) -> Result<bool, Fault> {
        let limit = match self.row.dialect {
            Dialect::Sqlite => "strftime('%s', 'now', '-1 hour') * 1000",
            Dialect::Postgres | Dialect::MySql => "CURRENT_TIMESTAMP - INTERVAL '1' HOUR",
        };
        let sql = format!(
            "SELECT 1 FROM {{source}} AS NEW WHERE {{examined}} \
             AND EXISTS ({{find_receipt}} AND {{keys}}.created_at < {limit}) LIMIT 1"
        );
        Ok(self.number(session, &sql, condition).await?.is_some())
    }

    /// The statement that marks the forwarded rows that meet a condition.
    pub(super) fn mark_forwarded(&self, condition: &str) -> String {
        self.fill("UPDATE {source} AS NEW SET {mark} WHERE {examined} AND {has_receipt}", condition)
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
    /// follows one with a receipt must have one too.
    async fn after_a_receipt(&self, session: &mut Session) -> Result<String, Fault> {
        let after_skipped =
            self.adoption.skipped.and_then(|it| it.last_id).map_or("TRUE".to_owned(), |id| self.above(id));
        let first = self.first_with_receipt(session, &after_skipped).await?;
        Ok(first.map_or("FALSE".to_owned(), |id| self.above(id)))
    }

    /// The lowest key that has a receipt. Concurrent producers disturb the order of receipts slightly, so those that
    /// expire next do not count.
    async fn first_with_receipt(&self, session: &mut Session, condition: &str) -> Result<Option<i64>, Fault> {
        let margin = if self.row.dialect == Dialect::Sqlite {
            ""
        } else {
            "AND {keys}.created_at > LEAST((SELECT min(created_at) FROM {keys}) + INTERVAL '1' MINUTE, \
             CURRENT_TIMESTAMP - INTERVAL '5' MINUTE)"
        };
        let sql = format!(
            "SELECT {{key}} FROM {{source}} AS NEW WHERE {{examined}} AND EXISTS ({{find_receipt}} {margin}) \
             ORDER BY {{key}} LIMIT 1"
        );
        self.number(session, &sql, condition).await
    }

    fn above(&self, id: i64) -> String {
        format!("({} > {id})", self.row.of(&self.row.columns.key))
    }

    async fn count(&self, session: &mut Session, condition: &str) -> Result<u64, Fault> {
        Ok(self.number(session, COUNT_BACKLOG, condition).await?.unwrap_or_default().unsigned_abs())
    }

    /// Groups the rows that meet both conditions by their custom status. Only `template` can have placeholders.
    async fn custom_statuses_where(
        &self,
        session: &mut Session,
        template: &str,
        condition: &str,
    ) -> Result<StatusCounts, Fault> {
        let Some(is_custom) = self.row.has_custom_status() else { return Ok(StatusCounts::default()) };
        let condition = format!("{condition} AND {is_custom}");
        let sql = format!(
            "SELECT {{status}}, count({{status}}), count(*) FROM {{source}} AS NEW WHERE {{examined}} AND {template} \
             GROUP BY 1 ORDER BY 3 DESC, 1"
        );
        let group = |row: Row| {
            let [status, non_null_rows, rows] = fields(row);
            ((non_null_rows != "0").then_some(status), rows.parse().unwrap_or_default())
        };
        Ok(StatusCounts(self.query(session, &sql, &condition).await?.into_iter().map(group).collect()))
    }

    async fn number(
        &self,
        session: &mut Session,
        template: &str,
        condition: &str,
    ) -> Result<Option<i64>, Fault> {
        Ok(self.query(session, template, condition).await?.first().and_then(|row| row[0].parse().ok()))
    }

    /// Runs a query in which `{examined}` stands for `condition` and the limit to recent rows.
    async fn query(&self, session: &mut Session, template: &str, condition: &str) -> Result<Vec<Row>, Fault> {
        let sql = match &self.recent {
            Some(recent) => {
                self.row.dialect.time_limited(&self.fill(template, &format!("{condition} AND {recent}")))
            }
            None => self.fill(template, condition),
        };
        session.query(&sql).await
    }

    fn fill(&self, template: &str, examined: &str) -> String {
        fill(template, &[&[("examined", Some(examined.to_owned()))], &self.values[..]].concat()).concat()
    }
}
