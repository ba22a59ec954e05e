//! The result of a repair, as text or JSON.

use posthaste::State;
use posthaste::ops::{Action, Plan, Repair, Skipped};
use serde_json::json;

use super::options::Options;
use crate::failure::{Failure, warn};
use crate::output::{Output, messages};

#[derive(Debug, Clone, Copy, Default)]
struct Tally {
    total: u64,
    dead: u64,
}

pub(crate) struct Report<'a> {
    repair: &'a Repair,
    /// `None` if the messages were not counted first.
    matched: Option<Tally>,
    changed: Tally,
    may_be_in_flight: u64,
    skipped: Vec<Skipped>,
    warnings: Vec<String>,
    /// Messages that were skipped because another transaction had locked them.
    pub(crate) locked: u64,
    /// False after a signal or an error.
    pub(super) complete: bool,
}

impl<'a> Report<'a> {
    pub(crate) fn new(repair: &'a Repair) -> Self {
        Self {
            repair,
            matched: None,
            changed: Tally::default(),
            may_be_in_flight: 0,
            skipped: Vec::new(),
            warnings: Vec::new(),
            locked: 0,
            complete: true,
        }
    }

    pub(super) fn planned(repair: &'a Repair, plan: &Plan) -> Self {
        Self {
            matched: Some(Tally { total: plan.total(), dead: plan.dead() }),
            may_be_in_flight: plan.may_be_in_flight(),
            skipped: plan.skipped().to_vec(),
            warnings: plan.warnings(),
            ..Self::new(repair)
        }
    }

    pub(super) fn action(&self) -> Action {
        self.repair.action
    }

    /// Records changed messages, of which `dead` were dead letters.
    pub(crate) fn add(&mut self, total: u64, dead: u64) {
        self.changed.total += total;
        self.changed.dead += dead;
    }

    pub(super) fn print(&self, options: &Options) -> Result<(), Failure> {
        let (action, matched) = (self.action(), self.matched.unwrap_or(self.changed));
        let (verb, shown) = if options.dry_run {
            (format!("would {}", action.as_str()), matched)
        } else {
            (action.past_tense().to_owned(), self.changed)
        };
        let limit_reached = self.repair.limit.is_some_and(|limit| matched.total >= limit as u64);
        let mut output = Output::new();
        if options.json {
            let skipped = self.skipped.iter().map(|Skipped { id, state, reason, .. }| {
                json!({ "id": id.to_string(), "state": state.map(State::as_str), "reason": reason })
            });
            output.json(&json!({
                "action": action.as_str(),
                "dry_run": options.dry_run,
                "matched": matched.total,
                "changed": self.changed.total,
                "dead": shown.dead,
                "may_be_in_flight": self.may_be_in_flight,
                "skipped": skipped.collect::<Vec<_>>(),
                "warnings": self.warnings,
                "locked": self.locked,
                "limit_reached": limit_reached,
                "complete": self.complete && self.locked == 0,
            }))?;
        } else {
            let dead =
                if self.repair.include_dead { format!(" ({} dead)", shown.dead) } else { String::new() };
            output.line(format_args!("{verb} {}{dead}", messages(shown.total)))?;
            if self.locked > 0 {
                output.line(skipped_as_locked(self.locked))?;
            }
            if limit_reached {
                output.line("the limit was reached; there may be more")?;
            }
        }
        output.finish()?;
        if self.complete && shown.total < matched.total {
            let count = messages(matched.total - shown.total);
            warn(&format!("{count} not {verb}: a relay or another operator changed the state first"));
        }
        Ok(())
    }
}

/// The line about expired messages that could not be deleted.
pub(crate) fn skipped_as_locked(count: u64) -> String {
    format!("skipped {} that another transaction has locked; run it again later", messages(count))
}
