//! Custom statuses, which are neither a sent value nor the column's default.
//!
//! The application can give such a status to a forwarded row, as when a job archives it. It can also insert rows with
//! one. A receipt tells the two apart, but only until it expires.

use super::draft::Backlog;
use super::expressions::Expressions;
use super::missed::Rows;
use super::receipts::Verdict;
use super::registry::Adoption;
use super::status_counts::StatusCounts;
use super::triggers::{Role, Trigger};
use crate::database::session::{Fault, Session};
use crate::output::counted;

/// The advice for a custom status. A wrong `--sent-value` would keep new rows from being published.
pub(super) const ADD_SENT_VALUE: &str =
    "if the application gives such a status only to rows that were sent, add a --sent-value for it";

/// The rows with a custom status that a repeated adoption leaves alone.
#[derive(Default)]
pub(super) struct CustomRows {
    /// The condition on the rows that need `--backlog`, because they may have been sent.
    pub(super) uncertain: Option<String>,
    not_imported: StatusCounts,
    forwarded: StatusCounts,
}

impl CustomRows {
    pub(super) async fn find(
        session: &mut Session,
        adoption: &Adoption,
        row: &Expressions<'_>,
        verdict: Option<Verdict>,
        choice: Option<Backlog>,
    ) -> Result<Self, Fault> {
        let rows = Rows::all(session, adoption, row);
        let mut found = Self::default();
        if adoption.expects_unmarked_rows() {
            found.forwarded = rows.custom_statuses(session).await?;
        }
        if choice.is_some() {
            return Ok(found);
        }

        // The receipts of reused ids say nothing about the order of the rows.
        let has_reused_ids = verdict == Some(Verdict::ReusedIds);
        found.uncertain = if has_reused_ids { rows.maybe_sent() } else { rows.uncertain(session).await? };
        if let Some(uncertain) = &found.uncertain {
            found.not_imported = rows.statuses_in_backlog(session, uncertain).await?;
        }
        Ok(found)
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let Self { forwarded, not_imported, .. } = self;
        let mut warnings = Vec::new();
        if !forwarded.is_empty() {
            warnings.push(format!(
                "some forwarded rows look unsent ({forwarded}); they keep their status, and are not imported; \
                 {ADD_SENT_VALUE}"
            ));
        }
        if !not_imported.is_empty() {
            warnings.push(format!(
                "{} may have been published ({not_imported}); such rows are imported only with --backlog; \
                 {ADD_SENT_VALUE}",
                counted(not_imported.rows(), "unsent row")
            ));
        }
        warnings
    }
}

/// The name of the adoption's trigger that replaces a custom status, if it has one. Releases up to 0.1.7 installed
/// such triggers.
pub(super) async fn overwriting_trigger(
    session: &mut Session,
    adoption: &Adoption,
) -> Result<Option<String>, Fault> {
    if adoption.sent_values.is_empty() {
        return Ok(None);
    }

    let on_receipts = Trigger::on(session, &session.own("key")).await?;
    let at_expiry = on_receipts
        .into_iter()
        .find(|it| it.role(session, adoption) == Some(Role::Prune) && it.code.contains(") IS NOT TRUE"));

    let on_table = Trigger::on(session, &adoption.source(session)).await?;
    let after_update = on_table
        .into_iter()
        .find(|it| it.name == adoption.object("prune") && it.code.contains(" IS NULL OR NEW."));

    Ok(at_expiry.or(after_update).map(|trigger| trigger.name))
}
