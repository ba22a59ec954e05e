//! Selects the rows to import. A row with a receipt was forwarded, and the user decides about the other unsent rows.

use super::catalog::Kind;
use super::choices::{Backlog, Choices};
use super::draft::Draft;
use super::mapping::Layout;
use super::missed::Missed;
use super::registry::Adoption;
use super::rows::Rows;
use super::status_counts::ADD_SENT_VALUE;
use crate::database::session::{Fault, Session};
use crate::failure::Failure;
use crate::output::counted;

/// The way to publish a row that counts as forwarded.
const START_OVER: &str = "run the command with --undo, and then with --backlog";

pub(super) struct Selection {
    pub(super) backlog: Backlog,
    /// The condition on the rows of the backlog that are imported.
    pub(super) condition: String,
    /// Whether the other rows count as skipped on purpose from now on.
    pub(super) is_decided: bool,
}

pub(super) struct Selector<'a> {
    pub(super) draft: &'a Draft,
    pub(super) rows: &'a Rows<'a>,
    pub(super) choices: Choices,
    pub(super) warnings: &'a mut Vec<String>,
}

impl Selector<'_> {
    /// Fails if the user must choose.
    pub(super) async fn select(
        mut self,
        session: &mut Session,
        layout: Option<Layout>,
    ) -> Result<Selection, Failure> {
        let key = &self.rows.row.columns.key;
        if self.choices.after_id.is_some() && key.kind != Kind::Integer {
            return Err(Failure::bad_input(format!(
                "--after-id needs an integer key, which {:?} is not",
                key.name
            )));
        }

        if self.draft.is_repeated {
            return self.select_again(session).await;
        }
        let backlog = match self.choices.backlog {
            Some(backlog) => backlog,
            None => self.first_default(session, layout).await?,
        };
        Ok(self.selection(backlog, self.choices.after_id, true))
    }

    /// A first adoption imports the rows that the table records as unsent.
    async fn first_default(&self, session: &mut Session, layout: Option<Layout>) -> Result<Backlog, Failure> {
        let source = self.draft.adoption.source(session);
        let Some(is_unsent) = self.rows.row.is_unsent() else {
            let all = self.rows.counts(session, "{backlog}", "TRUE").await?;
            if layout.is_some() || all.is_empty() {
                return Ok(Backlog::Skip);
            }
            let problem = format!("{source} has rows, and nothing tells whether they were sent ({all})");
            return Err(Failure::bad_input(problem).hint(
                "pass --status-column or --sent-at-column, --backlog to import all rows, or --no-backlog",
            ));
        };

        for undone in self.undone_adoptions(session).await? {
            let rows = Rows::all(session, &undone, self.rows.row);
            let forwarded = rows.forwarded(session, Some(&is_unsent)).await?;
            if !forwarded.is_empty() {
                let problem = format!(
                    "unsent rows of {source} have receipts of an adoption that was undone ({forwarded})"
                );
                return Err(Failure::bad_input(problem).hint(format!(
                    "pass --backlog to publish all unsent rows, as you must if that adoption was of another table \
                     with the same ids, or --no-backlog; {ADD_SENT_VALUE}"
                )));
            }
        }
        Ok(Backlog::Import)
    }

    /// Stand-ins for the adoptions that have left receipts, but no record.
    async fn undone_adoptions(&self, session: &mut Session) -> Result<Vec<Adoption>, Fault> {
        let Draft { adoption, others, .. } = self.draft;
        let source = adoption.source(session);
        let tokens = self.rows.tokens(session).await?;

        let all = tokens.iter().map(|token| Adoption::named(session, &source, &adoption.name, token));
        let is_recorded = |it: &Adoption| {
            others.iter().chain([adoption]).any(|other| other.receipt_prefix() == it.receipt_prefix())
        };
        Ok(all.filter(|it| !is_recorded(it)).collect())
    }

    async fn select_again(&mut self, session: &mut Session) -> Result<Selection, Failure> {
        let Draft { adoption, earlier, is_bypassed, .. } = self.draft;
        let mut missed = Missed::find(session, self.rows, adoption).await?;
        if *is_bypassed {
            self.check_reused_ids(session, &missed).await?;
        }

        // Repeating the options of an import must not publish the history of a table without marks.
        let spares_history = missed.has_history
            && !is_bypassed
            && self.choices.after_id.is_none()
            && earlier.as_ref().is_some_and(|it| it.imports_backlog);
        let mut after_id = self.choices.after_id;
        if spares_history {
            if missed.maybe_expired > 0 || self.choices.backlog == Some(Backlog::Import) {
                self.warnings.push(format!(
                    "rows whose receipts may have expired are not imported ({}); to publish those after an id, pass \
                     --backlog --after-id ID; to publish all rows again, {START_OVER}",
                    missed.all
                ));
            }
            let Some((newest, id)) = missed.newest.take() else {
                return Ok(self.selection(Backlog::Skip, None, self.choices.backlog == Some(Backlog::Skip)));
            };
            after_id = Some(id);
            missed = Missed { undecided: newest.rows(), all: newest, ..Missed::default() };
        }

        if let Some(backlog) = self.choices.backlog {
            if backlog == Backlog::Skip && missed.undecided > 0 {
                let problem = describe(session, adoption, &missed);
                self.warnings.push(format!("{problem}, and --no-backlog leaves them unpublished"));
            }
            if backlog == Backlog::Import && after_id.is_none() && missed.has_history {
                self.warnings
                    .push("--backlog also publishes the rows whose receipts have expired".to_owned());
            }
            if self.choices.after_id.is_some() {
                self.warnings.push(
                    "--after-id skips the other unsent rows, and they are no longer reported".to_owned(),
                );
            }

            // Whoever asks for an import has not chosen to skip the rows that it spares.
            let is_decided = !spares_history || backlog == Backlog::Skip;
            return Ok(self.selection(backlog, after_id, is_decided));
        }

        // Without the trigger, producers add rows until it is back. Only their keys tell those from the skipped rows.
        let last_skipped = missed.newest.as_ref().map(|(_, id)| *id);
        if missed.undecided > 0 || *is_bypassed && !missed.all.is_empty() && last_skipped.is_none() {
            return Err(demand(session, adoption, &missed));
        }
        Ok(self.selection(if *is_bypassed { Backlog::Import } else { Backlog::Skip }, last_skipped, false))
    }

    /// Reports the rows that may have got the id, and so the receipt, of a deleted row while the trigger was missing.
    async fn check_reused_ids(&mut self, session: &mut Session, missed: &Missed) -> Result<(), Failure> {
        let key = &self.rows.row.columns.key;
        let condition = self.rows.row.is_unsent().or(key.is_reused.then(|| "TRUE".to_owned()));
        let forwarded = self.rows.forwarded(session, condition.as_deref()).await?;
        if forwarded.is_empty() {
            return Ok(());
        }

        let problem =
            format!("the trigger is missing, and unsent rows have the ids of forwarded rows ({forwarded})");
        let advice = format!(
            "they count as forwarded, even with --backlog; if they are new rows that reused those ids, {START_OVER} \
             and a new --id-prefix"
        );
        if self.choices.backlog.is_none() && key.kind == Kind::Integer && self.draft.adoption.marks_rows {
            let other = if missed.all.is_empty() {
                "otherwise pass --backlog or --no-backlog".to_owned()
            } else {
                let other = demand(session, &self.draft.adoption, missed);
                format!("besides, {}; {}", other.text(), other.hint_or(""))
            };
            return Err(Failure::bad_input(problem).hint(format!("{advice}; {other}")));
        }
        self.warnings.push(format!("{problem}; {advice}"));
        Ok(())
    }

    fn selection(&self, backlog: Backlog, after_id: Option<i64>, is_decided: bool) -> Selection {
        let mut condition = match (backlog, after_id) {
            (Backlog::Skip, _) => "FALSE".to_owned(),
            (Backlog::Import, Some(id)) => self.rows.row.is_above(id),
            (Backlog::Import, None) => "TRUE".to_owned(),
        };
        if self.draft.is_repeated {
            condition = format!("{condition} AND {}", self.rows.is_traceable());
        }
        Selection { backlog, condition, is_decided }
    }
}

fn describe(session: &Session, adoption: &Adoption, missed: &Missed) -> String {
    let rows = counted(missed.all.rows(), "unsent row");
    let skipped = match missed.all.rows() - missed.undecided {
        0 => String::new(),
        skipped => format!(", including {skipped} that an earlier adoption skipped"),
    };
    format!("{} has {rows} without a receipt ({}){skipped}", adoption.source(session), missed.all)
}

/// The refusal to decide about the rows without a receipt.
fn demand(session: &Session, adoption: &Adoption, missed: &Missed) -> Failure {
    let mut steps = vec![
        "such rows never reached the outbox, or their receipts have expired; pass --backlog to publish all of them, \
         or --no-backlog to leave them"
            .to_owned(),
    ];
    if let Some((newest, id)) = missed.newest.as_ref().filter(|(newest, _)| !newest.is_empty()) {
        steps.push(format!("--backlog --after-id {id} publishes only the newest ({newest})"));
    }
    if missed.all.has_status {
        steps.push(ADD_SENT_VALUE.to_owned());
    }
    Failure::bad_input(describe(session, adoption, missed)).hint(steps.join("; "))
}
