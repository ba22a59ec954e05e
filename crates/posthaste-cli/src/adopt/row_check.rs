//! The findings of `doctor` about the rows of an adopted table.

use posthaste::Finding;

use super::expressions::Expressions;
use super::missed::{Missed, Rows};
use super::obstacles::Obstacles;
use super::registry::Adoption;
use super::status_counts::{ADD_SENT_VALUE, StatusCounts};
use super::support::CHECK;
use crate::database::session::{Fault, Name, Session};
use crate::output::counted;

pub(super) struct RowCheck<'a> {
    pub(super) row: &'a Expressions<'a>,
    pub(super) obstacles: &'a Obstacles,
    /// The advice to repeat the adoption.
    pub(super) again: &'a str,
    /// The same advice, with the option that leaves the skipped rows unpublished.
    pub(super) renew: &'a str,
    pub(super) findings: &'a mut Vec<Finding>,
    /// Whether missed rows can be told from the others.
    pub(super) has_checked_rows: &'a mut bool,
}

impl RowCheck<'_> {
    /// Looks for missed rows, and for forwarded rows that look unsent.
    pub(super) async fn run(&mut self, session: &mut Session, mut adoption: Adoption) -> Result<(), Fault> {
        let Self { row, obstacles, renew, .. } = *self;
        let source = adoption.source(session);
        let rows = Rows::all(session, &adoption, row).recent(session).await?;
        let has_unmarked = match rows.has_unmarked(session).await {
            Err(fault) if fault.is_denied() => return self.check_marks(session, adoption).await,
            result => result?,
        };
        let (has_lost_marks, custom) = if has_unmarked {
            (rows.has_lost_marks(session).await?, rows.custom_statuses(session).await?)
        } else {
            (false, StatusCounts::default())
        };

        // The search for missed rows assumes what a repeated adoption would record.
        let is_loss_new = has_lost_marks && !adoption.may_stay_unmarked && !adoption.loses_marks;
        if is_loss_new {
            adoption = rows.with_lost_marks(session).await?;
        }
        adoption.has_custom_statuses |= !custom.is_empty();
        let caution = if is_loss_new {
            "; a row that is older than keep_idempotency_keys may have been published"
        } else {
            ""
        };
        self.check_missed(session, &adoption, caution).await?;

        if is_loss_new {
            let message = format!(
                "forwarded rows of {source} are not marked as sent, as when an ORM saves a row twice"
            );
            let fix = format!("{renew}, to record that; it does not publish these rows again");
            self.findings.push(Finding::warning(CHECK, message, fix));
        } else if has_lost_marks || has_unmarked && obstacles.against_mark().is_some() {
            let cause = obstacles.against_mark().map_or_default(|it| format!(", because of {it}"));
            let message = format!("forwarded rows of {source} are not marked as sent{cause}");
            let fix = if adoption.version == 0 { renew } else { "keep the old relay stopped" };
            self.findings.push(Finding::warning(CHECK, message, fix));
        }
        if !custom.is_empty() {
            let message =
                format!("forwarded rows of {source} have a status that is not a --sent-value ({custom})");
            let fix = format!(
                "{ADD_SENT_VALUE}; otherwise {renew} once, which neither overwrites these statuses nor publishes the rows"
            );
            self.findings.push(Finding::warning(CHECK, message, fix));
        }
        Ok(())
    }

    /// Reports the rows that were missed, and those that may instead have outlived their receipts.
    async fn check_missed(
        &mut self,
        session: &mut Session,
        adoption: &Adoption,
        caution: &str,
    ) -> Result<(), Fault> {
        let Self { row, obstacles, again, .. } = *self;
        let source = adoption.source(session);
        let rows = Rows::all(session, adoption, row).recent(session).await?;
        let uncertain = rows.uncertain(session).await?;
        let missed = rows.missed(session, uncertain.as_deref()).await?;
        *self.has_checked_rows = missed.is_some();

        let has_missed = missed.as_ref().is_some_and(|it| it.count > 0);
        if let Some(missed) = missed.as_ref().filter(|_| has_missed) {
            self.findings.insert(0, missed_rows(&source, adoption, missed, again, caution));
        }

        if !has_missed && adoption.marks_rows && adoption.forgets_rows() && obstacles.against_mark().is_none()
        {
            self.check_forgotten(session, adoption.clone()).await?;
        } else if let Some((missed, uncertain)) = missed.filter(|it| it.uncertain > 0).zip(uncertain) {
            let statuses = rows.statuses_in_backlog(session, &missed.and(&uncertain)).await?;
            self.findings.push(uncertain_rows(&source, missed.uncertain, &statuses, again));
        }
        Ok(())
    }

    /// Looks for missed rows by their marks alone, for a user who may not read the receipts.
    async fn check_marks(&mut self, session: &mut Session, mut adoption: Adoption) -> Result<(), Fault> {
        let Self { row, again, .. } = *self;
        let expects_lost_marks = adoption.may_stay_unmarked || adoption.loses_marks;
        let expects_custom_statuses = adoption.has_custom_statuses;
        adoption.may_stay_unmarked = false;
        adoption.loses_marks = false;
        adoption.has_custom_statuses = false;

        let rows = Rows::all(session, &adoption, row).recent(session).await?;
        let uncertain = if expects_lost_marks {
            Some("TRUE".to_owned())
        } else if expects_custom_statuses {
            row.has_custom_status()
        } else {
            rows.maybe_sent()
        };
        let missed = rows.missed(session, uncertain.as_deref()).await?;
        *self.has_checked_rows = missed.is_some();
        let Some(missed) = missed else { return Ok(()) };

        let source = adoption.source(session);
        let grant = format!("grant SELECT on {}", session.own("key"));
        if missed.count > 0 {
            let caution = format!(
                "; adopt needs the table's owner; to leave out the rows that only lost their mark, {grant}"
            );
            let mut finding = missed_rows(&source, &adoption, &missed, again, &caution);
            finding.message.push_str(", or lost the mark as sent");
            self.findings.insert(0, finding);
        }
        if missed.uncertain > 0 {
            let statuses =
                rows.statuses_in_backlog(session, &missed.and(&uncertain.unwrap_or_default())).await?;
            let mut fix = format!("{grant}, so that this user can tell");
            if !statuses.is_empty() {
                fix = format!("{fix}; {ADD_SENT_VALUE}");
            }
            self.findings.push(Finding::warning(
                CHECK,
                may_be_missed(&source, missed.uncertain, &statuses),
                fix,
            ));
        }
        Ok(())
    }

    /// Reports the unsent rows that were either missed, or have outlived their receipts.
    async fn check_forgotten(&mut self, session: &mut Session, mut adoption: Adoption) -> Result<(), Fault> {
        let Self { row, again, .. } = *self;
        // With these flags, every row without a mark and a receipt counts.
        adoption.may_stay_unmarked = false;
        adoption.loses_marks = true;

        let rows = Rows::all(session, &adoption, row).recent(session).await?;
        if let Some(missed) = rows.missed(session, None).await?.filter(|it| it.count > 0) {
            let statuses = rows.statuses_in_backlog(session, &missed.and("TRUE")).await?;
            self.findings.push(uncertain_rows(&adoption.source(session), missed.count, &statuses, again));
        }
        Ok(())
    }
}

/// The finding for the unsent rows that have no receipt, but may have been published.
fn uncertain_rows(source: &Name, count: u64, statuses: &StatusCounts, again: &str) -> Finding {
    let mut fix = format!("mark those as sent that were published, and then {again} and --backlog");
    if !statuses.is_empty() {
        fix = format!("{ADD_SENT_VALUE}; otherwise {fix}");
    }
    Finding::warning(CHECK, may_be_missed(source, count, statuses), fix)
}

fn may_be_missed(source: &Name, count: u64, statuses: &StatusCounts) -> String {
    let message = format!("{} of {source} may never have reached the outbox", counted(count, "unsent row"));
    if statuses.is_empty() { message } else { format!("{message} ({statuses})") }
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
