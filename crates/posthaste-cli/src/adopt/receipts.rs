//! Decides whether an unsent row that has a receipt was forwarded.
//!
//! Usually the application has overwritten its mark, as an ORM does when it saves a new row again, or has given it a
//! custom status. But it can also be a new row that bypassed the trigger, and got the id of a deleted row.

use super::catalog::Kind;
use super::draft::{Backlog, Draft};
use super::expressions::Expressions;
use super::health::has_forwarding_trigger;
use super::missed::Rows;
use super::obstacles::Obstacles;
use super::registry::Adoption;
use super::status_counts::ADD_SENT_VALUE;
use crate::database::session::{Fault, Session};
use crate::failure::Failure;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The rows were forwarded, and have lost their marks.
    LostMarks,
    /// The same, unless the trigger was missing earlier, and SQLite reused ids at that time.
    ProbablyLostMarks,
    /// The rows may be new, so they belong to the backlog. A duplicate is better than a loss.
    ReusedIds,
    /// Some rows may be new, but no mark tells them from the forwarded ones.
    Unknown,
}

impl Verdict {
    pub(super) fn warning(self) -> &'static str {
        match self {
            Self::LostMarks => {
                "some forwarded rows look unsent, and are not imported; to publish one again, use `posthaste replay`"
            }
            Self::ProbablyLostMarks => {
                "some forwarded rows look unsent, and are not imported; if they are new rows that reused ids while the \
                 trigger was missing, run the command with --undo, and then again without it"
            }
            Self::ReusedIds => {
                "some unsent rows have the ids of forwarded rows; an import publishes them, because the ids may have been \
                 reused while the trigger was missing; a consumer's inbox may discard these rows as duplicates, unless \
                 you pass a new --id-prefix"
            }
            Self::Unknown => {
                "SQLite may have reused the ids of deleted rows while the trigger was missing, and such rows look \
                 forwarded; to publish all rows, run the command with --undo, and then with --backlog; a consumer's \
                 inbox may discard a row with a reused id"
            }
        }
    }
}

/// Examines the rows of a table that is adopted again, and records in the draft whether their receipts count.
/// Returns `None` if no row is in doubt. `choice` is what the user has asked for, and `backlog` what applies.
pub(super) async fn judge(
    session: &mut Session,
    draft: &mut Draft,
    row: &Expressions<'_>,
    obstacles: &Obstacles,
    choice: Option<Backlog>,
    backlog: Backlog,
) -> Result<Option<Verdict>, Fault> {
    let adoption = &mut draft.adoption;
    let Some(earlier) = draft.earlier.as_ref().filter(|it| it.columns.last() == adoption.columns.last())
    else {
        adoption.loses_marks = false;
        adoption.has_custom_statuses = false;
        return Ok(None);
    };

    let was_bypassed = !has_forwarding_trigger(session, earlier).await?;
    if !(earlier.marks_rows && adoption.marks_rows) {
        let was_installed = earlier.fingerprint != 0;
        return Ok((was_installed && was_bypassed && adoption.reuses_ids).then_some(Verdict::Unknown));
    }

    let rows = Rows::all(session, adoption, row);
    if !rows.has_unmarked(session).await? {
        return Ok(None);
    }

    let has_lost_marks = rows.has_lost_marks(session).await?;
    let custom = rows.custom_statuses(session).await?;
    let may_be_new = was_bypassed && may_have_reused_ids(session, &rows, adoption, row).await?;
    // An import that cannot mark a row needs the receipt, or it would import that row in every pass.
    if may_be_new && obstacles.against_mark().is_some() {
        return Ok(Some(Verdict::Unknown));
    }

    let are_new = match choice {
        _ if !may_be_new => false,
        Some(choice) => has_lost_marks || choice == Backlog::Import,
        None => are_inserted(session, adoption, row, has_lost_marks).await?,
    };
    if are_new {
        // The import marks every unsent row, so the marks are complete again.
        if backlog == Backlog::Import {
            adoption.loses_marks = false;
            adoption.may_stay_unmarked = false;
            adoption.has_custom_statuses = false;
        }
        return Ok(Some(Verdict::ReusedIds));
    }

    let mut verdict = may_be_new.then_some(Verdict::ProbablyLostMarks);
    if has_lost_marks && !adoption.relies_on_receipts() {
        *adoption = rows.with_lost_marks(session).await?;
        verdict = Some(if adoption.reuses_ids { Verdict::ProbablyLostMarks } else { Verdict::LostMarks });
    }
    adoption.has_custom_statuses |= !custom.is_empty() && !adoption.relies_on_receipts();
    Ok(verdict)
}

/// Whether the unsent rows have the statuses that producers insert, as the missed rows show. Fails if the rows with a
/// receipt could be either new or sent, because nothing raises that doubt again once the trigger is back.
async fn are_inserted(
    session: &mut Session,
    adoption: &Adoption,
    row: &Expressions<'_>,
    has_lost_marks: bool,
) -> Result<bool, Fault> {
    let mut adoption = adoption.clone();
    adoption.has_custom_statuses = true;
    let rows = Rows::all(session, &adoption, row);

    let inserted = rows.statuses_of_missed(session, "TRUE").await?;
    let forwarded = rows.custom_statuses(session).await?;
    let others = rows.statuses_in_backlog(session, "TRUE").await?;
    if inserted.includes(&forwarded) && inserted.includes(&others) {
        return Ok(true);
    }

    let knows_inserted = !inserted.is_empty() || rows.has_default_status(session).await?;
    if knows_inserted && !has_lost_marks && !inserted.overlaps(&forwarded) {
        return Ok(false);
    }
    if !knows_inserted && rows.maybe_sent().is_none() {
        return Ok(true);
    }

    let statuses = rows.all_custom_statuses(session).await?;
    let problem = format!(
        "the trigger is missing and ids may have been reused, so nothing tells whether some unsent rows were published \
         ({statuses})"
    );
    let hint = format!(
        "nothing was changed; {ADD_SENT_VALUE}; otherwise pass --backlog to publish all unsent rows, or --no-backlog"
    );
    Err(Failure::bad_input(problem).hint(hint).into())
}

/// Whether the database reuses ids, or the table may be a new one that counts from the start.
async fn may_have_reused_ids(
    session: &mut Session,
    rows: &Rows<'_>,
    adoption: &Adoption,
    row: &Expressions<'_>,
) -> Result<bool, Fault> {
    if adoption.reuses_ids {
        return Ok(true);
    }
    if adoption.relies_on_receipts() || rows.has_marked(session).await? {
        return Ok(false);
    }
    if !adoption.expects_unmarked_rows() {
        return rows.has_unmarked_without_uuid(session).await;
    }

    // An application that overwrites marks may leave none, so their absence is no evidence of a new table.
    Ok(row.columns.key.kind == Kind::Integer && rows.may_have_restarted(session).await?)
}
