//! Custom statuses, which are neither a sent value nor the column's default.
//!
//! The application can give such a status to a forwarded row, as when a job archives it. It can also insert rows with
//! one. A receipt tells the two apart, but only until it expires.

use super::draft::Backlog;
use super::expressions::Expressions;
use super::mapping::{Columns, Status};
use super::missed::Rows;
use super::receipts::Verdict;
use super::registry::Adoption;
use super::status_counts::{ADD_SENT_VALUE, StatusCounts};
use super::triggers::{Role, Trigger};
use crate::database::session::{Fault, Session};
use crate::output::counted;

/// The rows with a custom status, as a repeated adoption finds them.
#[derive(Default)]
pub(super) struct CustomRows {
    /// The condition on the rows that need `--backlog`, because they may have been sent.
    pub(super) uncertain: Option<String>,
    maybe_published: StatusCounts,
    forwarded: StatusCounts,
    /// The missed rows that a further sent value would hide.
    hidden: StatusCounts,
}

impl CustomRows {
    pub(super) async fn find(
        session: &mut Session,
        adoption: &Adoption,
        earlier: &Adoption,
        row: &Expressions<'_>,
        verdict: Option<Verdict>,
    ) -> Result<Self, Fault> {
        let rows = Rows::all(session, adoption, row);
        let mut found = Self::default();
        if adoption.expects_unmarked_rows() {
            found.forwarded = rows.custom_statuses(session).await?;
        }

        // With reused ids, every unsent row is imported.
        if verdict != Some(Verdict::ReusedIds) {
            found.uncertain = rows.uncertain(session).await?;
        }
        if let Some(uncertain) = &found.uncertain {
            found.maybe_published = rows.statuses_in_backlog(session, uncertain).await?;
        }

        found.hidden = hidden_by_new_values(session, earlier, row).await?;
        Ok(found)
    }

    pub(super) fn warnings(&self, choice: Option<Backlog>) -> Vec<String> {
        let Self { forwarded, maybe_published, hidden, .. } = self;
        let mut warnings = Vec::new();
        if !forwarded.is_empty() {
            warnings.push(format!(
                "some forwarded rows look unsent ({forwarded}); they keep their status, and are not imported; \
                 {ADD_SENT_VALUE}"
            ));
        }

        if !maybe_published.is_empty() && choice != Some(Backlog::Skip) {
            let effect = match choice {
                Some(_) => "--backlog publishes such rows, and overwrites their status",
                None => "such rows are imported only with --backlog",
            };
            let rows = counted(maybe_published.rows(), "unsent row");
            warnings.push(format!(
                "{rows} may have been published ({maybe_published}); {effect}; {ADD_SENT_VALUE}"
            ));
        }

        if !hidden.is_empty() {
            warnings.push(format!(
                "the new --sent-value hides {} that never reached the outbox ({hidden}); to publish such rows, run \
                 the command without that value",
                counted(hidden.rows(), "row")
            ));
        }
        warnings
    }
}

/// The rows that the earlier adoption has missed, and that count as sent with the values in `row`.
async fn hidden_by_new_values(
    session: &mut Session,
    earlier: &Adoption,
    row: &Expressions<'_>,
) -> Result<StatusCounts, Fault> {
    let Some((columns, is_sent)) = with_earlier_values(earlier, row).zip(row.is_sent("NEW.")) else {
        return Ok(StatusCounts::default());
    };
    let earlier_row = Expressions { dialect: row.dialect, columns: &columns };
    let mut earlier = earlier.clone();
    earlier.has_custom_statuses = true;

    Rows::all(session, &earlier, &earlier_row).statuses_of_missed(session, &is_sent).await
}

/// The key and the status as the earlier adoption had them. `None` unless sent values were added since.
fn with_earlier_values(earlier: &Adoption, row: &Expressions<'_>) -> Option<Columns> {
    let key = Some(&row.columns.key).filter(|key| earlier.columns.last() == Some(&key.name))?;
    let status = row.columns.status.as_ref().filter(|it| it.column.name == earlier.sent_column)?;
    let values = &earlier.sent_values;
    if values.is_empty() || status.values.iter().all(|value| values.contains(value)) {
        return None;
    }

    let status = Status::recorded(status.column.clone(), values.clone(), row.dialect)?;
    Some(Columns { key: key.clone(), status: Some(status), ..Columns::default() })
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
