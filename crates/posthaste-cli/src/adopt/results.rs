//! Checks that the triggers of an adoption suit their table, and that no row bypassed them.

use posthaste::Finding;

use super::catalog::{Column, Kind, Table};
use super::expressions::Expressions;
use super::mapping::{Columns, Status, TRACE_CONTEXT, status_literal};
use super::missed::{Missed, Rows};
use super::obstacles::Obstacles;
use super::registry::Adoption;
use super::support::command;
use super::support::{check_payload, check_type};
use super::triggers::{Role, Trigger};
use crate::database::dialect::Dialect;
use crate::database::session::{Fault, Name, Session};
use crate::output::counted;

pub(super) const CHECK: &str = "adoption";

/// The statement that marks the forwarded rows that look unsent, if there are any.
pub(super) async fn restore_marks(
    session: &mut Session,
    adoption: &Adoption,
    table: &Table,
) -> Result<Option<String>, Fault> {
    let dialect = session.dialect;
    let code = forwarding_code(session, adoption).await?;
    let Some(columns) = code.and_then(|code| recorded_columns(adoption, table, dialect, &code)) else {
        return Ok(None);
    };

    let row = Expressions { dialect, columns: &columns };
    let rows = Rows::all(session, adoption, &row).recent(session).await?;
    Ok(rows.has_unmarked(session).await?.then(|| rows.restore_marks()))
}

/// The code of the trigger that forwards rows.
async fn forwarding_code(session: &mut Session, adoption: &Adoption) -> Result<Option<String>, Fault> {
    let source = adoption.source(session);
    let triggers = Trigger::on(session, &source).await?;
    let forward = triggers.into_iter().find(|it| it.role(session, adoption) == Some(Role::Forward));
    Ok(forward.map(|trigger| trigger.code))
}

/// What is wrong with an adoption whose triggers exist.
#[derive(Default)]
pub(super) struct Results {
    pub(super) findings: Vec<Finding>,
    /// Whether missed rows can be told from the others.
    pub(super) has_checked_rows: bool,
}

impl Results {
    /// Checks the table's rules, types and rows. Each finding is added at once, so that it remains if the user may not
    /// read the rows.
    pub(super) async fn check(
        &mut self,
        session: &mut Session,
        mut adoption: Adoption,
        table: &Table,
    ) -> Result<(), Fault> {
        let dialect = session.dialect;
        let source = adoption.source(session);
        let again = format!("run `{}` again with the table's columns", command(&source));
        let code = forwarding_code(session, &adoption).await?.unwrap_or_default();
        let Some(columns) = recorded_columns(&adoption, table, dialect, &code) else { return Ok(()) };
        let obstacles = Obstacles::find(session, &source, table, &columns).await?;
        obstacles.record(&mut adoption, table);
        if let Some(kind) = &table.unsupported_kind {
            let message = format!("{source} is adopted, but it is {kind}, so rows can bypass the trigger");
            self.findings.push(Finding::warning(CHECK, message, "adopt the tables that receive the rows"));
        }
        for reason in outdated(&adoption, table, &columns, &obstacles, &code) {
            let message = format!("{source} must be adopted again: {reason}");
            self.findings.push(Finding::warning(CHECK, message, again.as_str()));
        }
        if let Some((problem, fix)) = obstacles.check_publication(&source).filter(|_| !adoption.keeps_rows) {
            self.findings.push(Finding::warning(CHECK, problem, fix));
        }
        self.check_types(session, &source, &adoption, table, &code).await?;
        self.check_rows(session, adoption, &Expressions { dialect, columns: &columns }, &obstacles, &again)
            .await
    }

    /// Looks for missed rows, and for forwarded rows that look unsent. `again` is the advice to repeat the adoption.
    async fn check_rows(
        &mut self,
        session: &mut Session,
        mut adoption: Adoption,
        row: &Expressions<'_>,
        obstacles: &Obstacles,
        again: &str,
    ) -> Result<(), Fault> {
        let source = adoption.source(session);
        let rows = Rows::all(session, &adoption, row).recent(session).await?;
        let has_unmarked = match rows.has_unmarked(session).await {
            Err(fault) if fault.is_denied() => return self.check_marks(session, adoption, row, again).await,
            result => result?,
        };
        let has_lost_marks = has_unmarked && !adoption.may_stay_unmarked && !adoption.loses_marks;
        if has_lost_marks {
            adoption = rows.with_lost_marks(session).await?;
        }

        let missed = find_missed(session, &adoption, row).await?;
        self.has_checked_rows = missed.is_some();
        if let Some(missed) = missed.filter(|it| it.count > 0) {
            let caution = if has_lost_marks {
                "; a row that is older than keep_idempotency_keys may have been published"
            } else {
                ""
            };
            self.findings.insert(0, missed_rows(&source, &adoption, &missed, again, caution));
        } else if adoption.marks_rows && adoption.forgets_rows() && obstacles.against_mark().is_none() {
            self.check_forgotten(session, adoption.clone(), row, again).await?;
        }

        if has_lost_marks {
            let message = format!(
                "forwarded rows of {source} are not marked as sent, as when an ORM saves a row twice"
            );
            let fix = format!("{again}, to record that; it does not publish these rows again");
            self.findings.push(Finding::warning(CHECK, message, fix));
        } else if has_unmarked {
            let cause = obstacles.against_mark().map(|it| format!(", because of {it}")).unwrap_or_default();
            let message = format!("forwarded rows of {source} are not marked as sent{cause}");
            let fix = if adoption.version == 0 { again } else { "keep the old relay stopped" };
            self.findings.push(Finding::warning(CHECK, message, fix));
        }
        Ok(())
    }

    /// Looks for missed rows by their marks alone, for a user who may not read the receipts.
    async fn check_marks(
        &mut self,
        session: &mut Session,
        mut adoption: Adoption,
        row: &Expressions<'_>,
        again: &str,
    ) -> Result<(), Fault> {
        let expects_unmarked = adoption.may_stay_unmarked || adoption.loses_marks;
        adoption.may_stay_unmarked = false;
        adoption.loses_marks = false;
        let missed = find_missed(session, &adoption, row).await?;
        self.has_checked_rows = missed.is_some();
        let Some(missed) = missed.filter(|it| it.count > 0) else { return Ok(()) };

        let source = adoption.source(session);
        let grant = format!("grant SELECT on {}", session.own("key"));
        if expects_unmarked {
            let message = format!(
                "{} of {source} may never have reached the outbox",
                counted(missed.count, "unsent row")
            );
            self.findings.push(Finding::warning(
                CHECK,
                message,
                format!("{grant}, so that this user can tell"),
            ));
        } else {
            let caution = format!(
                "; adopt needs the table's owner; to leave out the rows that only lost their mark, {grant}"
            );
            let mut finding = missed_rows(&source, &adoption, &missed, again, &caution);
            finding.message.push_str(", or lost the mark as sent");
            self.findings.insert(0, finding);
        }
        Ok(())
    }

    /// Reports the unsent rows that were either missed, or have outlived their receipts.
    async fn check_forgotten(
        &mut self,
        session: &mut Session,
        mut adoption: Adoption,
        row: &Expressions<'_>,
        again: &str,
    ) -> Result<(), Fault> {
        // With these flags, every row without a mark and a receipt counts.
        adoption.may_stay_unmarked = false;
        adoption.loses_marks = true;
        if let Some(Missed { count: count @ 1.., .. }) = find_missed(session, &adoption, row).await? {
            let source = adoption.source(session);
            let message =
                format!("{} of {source} may never have reached the outbox", counted(count, "unsent row"));
            let fix = format!("mark those as sent that were published, and then {again} and --backlog");
            self.findings.push(Finding::warning(CHECK, message, fix));
        }
        Ok(())
    }

    async fn check_types(
        &mut self,
        session: &mut Session,
        source: &Name,
        adoption: &Adoption,
        table: &Table,
        code: &str,
    ) -> Result<(), Fault> {
        let dialect = session.dialect;
        for column in table.columns.iter().filter(|column| adoption.columns.contains(&column.name)) {
            let mut result = check_type(column, dialect);
            if result.is_ok()
                && code.contains(&format!("convert_to(NEW.{}::text", dialect.quote(&column.name)))
            {
                result = check_payload(session, source, column).await?;
            }
            if let Err(failure) = result {
                let message = format!("{source} is adopted, but {}", failure.text());
                let fix = format!("{}; then run `{}` again", failure.hint_or(""), command(&source));
                self.findings.insert(0, Finding::error(CHECK, message, fix));
            }
        }
        Ok(())
    }
}

async fn find_missed(
    session: &mut Session,
    adoption: &Adoption,
    row: &Expressions<'_>,
) -> Result<Option<Missed>, Fault> {
    Rows::all(session, adoption, row).recent(session).await?.missed(session).await
}

/// The finding for missed rows. `caution` ends its fix.
fn missed_rows(source: &Name, adoption: &Adoption, missed: &Missed, again: &str, caution: &str) -> Finding {
    let publish = if missed.condition.is_some() && (adoption.imports_backlog || !adoption.marks_rows) {
        "to publish them"
    } else {
        "and --backlog to publish them with any rows that the adoption skipped"
    };
    let message = format!("{} of {source} never reached the outbox", counted(missed.count, "row"));
    Finding::error(CHECK, message, format!("{again} {publish}, or with --no-backlog to leave them{caution}"))
}

/// The faults that the triggers of 0.1.2 have on this table, and those that a change of the table has caused since.
fn outdated(
    adoption: &Adoption,
    table: &Table,
    columns: &Columns,
    obstacles: &Obstacles,
    code: &str,
) -> Vec<String> {
    let mut reasons = Vec::new();
    if let Some(obstacle) =
        obstacles.refuses_mark.as_ref().filter(|_| !code.contains("EXCEPTION WHEN OTHERS"))
    {
        reasons.push(format!("{obstacle} can make its trigger fail the producer's INSERT"));
    }
    if adoption.version > 0 {
        return reasons;
    }
    if adoption.publishes_reused(&columns.key) && !adoption.keeps_rows {
        reasons.push("its trigger deletes the row with the highest id, so SQLite reuses that id".to_owned());
    }
    if adoption.marks_rows && !obstacles.partition_keys.is_empty() {
        reasons.push("its trigger locks every partition for each INSERT".to_owned());
    }
    if let Some(obstacle) = obstacles.skips_delete.as_ref().filter(|_| !adoption.keeps_rows) {
        reasons.push(format!("{obstacle} can stop the deletion of all idempotency keys"));
    }
    if let Some(column) = table.column(TRACE_CONTEXT)
        && (adoption.columns.contains(&column.name) || table.column("aggregatetype").is_some())
    {
        reasons.push(format!("the trace context in {:?} is not sent as trace headers", column.name));
    }
    reasons
}

/// The columns that identify and mark a row. `None` if they are not known.
fn recorded_columns(adoption: &Adoption, table: &Table, dialect: Dialect, code: &str) -> Option<Columns> {
    let find = |name: &String| table.columns.iter().find(|column| column.name == *name).cloned();
    let mut columns = Columns { key: find(adoption.columns.last()?)?, ..Columns::default() };
    if !adoption.marks_rows {
        return Some(columns);
    }
    let (column, values) = match find(&adoption.sent_column) {
        Some(column) => (column, adoption.sent_values.clone()),
        None => table.columns.iter().find_map(|it| Some((it.clone(), sent_values(it, dialect, code)?)))?,
    };
    if values.is_empty() {
        columns.sent_at = Some(column);
    } else {
        let sent =
            values.iter().map(|value| status_literal(&column, value, dialect).ok()).collect::<Option<_>>()?;
        columns.status = Some(Status { column, values, sent, dead: Vec::new() });
    }
    Some(columns)
}

/// The values of a column that mean "sent" to a trigger of 0.1.2, which did not record them. Empty for a time.
fn sent_values(column: &Column, dialect: Dialect, code: &str) -> Option<Vec<String>> {
    let (_, rest) = code.split_once(&format!("CASE WHEN NEW.{} ", dialect.quote(&column.name)))?;
    let (condition, _) = rest.split_once(" THEN 1")?;
    if condition == "IS NOT NULL" {
        return Some(Vec::new());
    }
    let value = |literal: &str| {
        let text = if column.kind == Kind::Integer {
            literal
        } else {
            literal.strip_prefix('\'')?.strip_suffix('\'')?
        };
        (!text.contains(['\'', '\\'])).then(|| text.to_owned())
    };
    condition.strip_prefix("IN (")?.strip_suffix(')')?.split(", ").map(value).collect()
}
