//! The repair of each outbox, and its result as text or JSON.

use std::sync::Arc;

use async_trait::async_trait;
use posthaste::ops::{Action, Entry, Plan, Repair, Skipped};
use posthaste::{Admin, Error, State};
use serde_json::{Value, json};

use super::options::Options;
use crate::failure::{Failure, warn};
use crate::outboxes::batch::{self, Batch, Outcome};
use crate::output::{Output, messages, outbox_count};

#[derive(Debug, Clone, Copy, Default)]
struct Tally {
    total: u64,
    dead: u64,
}

pub(super) struct Report<'a> {
    repair: &'a Repair,
    /// `None` if the messages were not counted first.
    matched: Option<Tally>,
    changed: Tally,
    may_be_in_flight: u64,
    scheduled: u64,
    pub(super) sample: Vec<Entry>,
    pub(super) skipped: Vec<Skipped>,
    warnings: Vec<String>,
    /// Messages that were skipped because another transaction had locked them.
    pub(super) locked: u64,
    /// In the totals, whether any outbox reached the limit. For one outbox it is `None`, and follows from the count.
    limit_reached: Option<bool>,
    /// False after a signal or an error.
    pub(super) complete: bool,
}

/// The repair of one outbox.
pub(super) struct Job<'a> {
    pub(super) report: Report<'a>,
    pub(super) work: Box<dyn Batches>,
    pub(super) admin: Arc<dyn Admin>,
    /// The error that ended the repair before its last batch.
    pub(super) failure: Option<Failure>,
}

/// Work that is done one transaction at a time.
#[async_trait(?Send)]
pub(super) trait Batches {
    /// The number of messages that it changes, if they were counted.
    fn count(&self) -> Option<u64>;

    fn is_done(&self) -> bool;

    /// Changes at most `max_rows` messages, and adds them to the report. Returns how many it has dealt with.
    async fn apply(&mut self, max_rows: usize, report: &mut Report<'_>) -> Result<u64, Error>;
}

impl<'a> Report<'a> {
    pub(super) fn new(repair: &'a Repair) -> Self {
        Self {
            repair,
            matched: None,
            changed: Tally::default(),
            may_be_in_flight: 0,
            scheduled: 0,
            sample: Vec::new(),
            skipped: Vec::new(),
            warnings: Vec::new(),
            locked: 0,
            limit_reached: None,
            complete: true,
        }
    }

    pub(super) fn planned(repair: &'a Repair, plan: &Plan) -> Self {
        Self {
            matched: Some(Tally { total: plan.total(), dead: plan.dead() }),
            may_be_in_flight: plan.may_be_in_flight(),
            scheduled: plan.scheduled(),
            sample: plan.sample().to_vec(),
            skipped: plan.skipped().to_vec(),
            warnings: plan.warnings(),
            ..Self::new(repair)
        }
    }

    /// The totals of all outboxes. `unknown` are the ids that none of them has.
    pub(super) fn sum(repair: &'a Repair, jobs: &Batch<Job<'_>>, unknown: &[Skipped]) -> Self {
        let mut sum = Self::new(repair);
        let mut matched = Tally::default();
        let mut limit_reached = false;
        sum.skipped = unknown.to_vec();
        for outcome in &jobs.outcomes {
            sum.complete &= outcome.result.as_ref().is_ok_and(|job| job.report.complete);
            let Ok(Job { report, .. }) = &outcome.result else { continue };
            let own = report.matched.unwrap_or(report.changed);
            matched.total += own.total;
            matched.dead += own.dead;
            sum.add(report.changed.total, report.changed.dead);
            sum.may_be_in_flight += report.may_be_in_flight;
            sum.scheduled += report.scheduled;
            sum.skipped.extend_from_slice(&report.skipped);
            let new: Vec<_> =
                report.warnings.iter().filter(|it| !sum.warnings.contains(it)).cloned().collect();
            sum.warnings.extend(new);
            sum.locked += report.locked;
            limit_reached |= report.is_limit_reached();
        }
        Self { matched: Some(matched), limit_reached: Some(limit_reached), ..sum }
    }

    pub(super) fn matched(&self) -> u64 {
        self.matched.unwrap_or(self.changed).total
    }

    fn is_limit_reached(&self) -> bool {
        let limit = self.repair.total_limit.or(self.repair.limit);
        self.limit_reached.unwrap_or(limit.is_some_and(|limit| self.matched() >= limit as u64))
    }

    pub(super) fn action(&self) -> Action {
        self.repair.action
    }

    /// Records changed messages, of which `dead` were dead letters.
    pub(super) fn add(&mut self, total: u64, dead: u64) {
        self.changed.total += total;
        self.changed.dead += dead;
    }

    /// Prints a warning, and keeps it for the JSON.
    pub(super) fn warn(&mut self, warning: String) {
        warn(&warning);
        self.warnings.push(warning);
    }

    /// What was done or would be done, and to how many messages.
    fn shown(&self, options: &Options) -> (String, Tally) {
        if options.dry_run {
            (format!("would {}", self.action().as_str()), self.matched.unwrap_or(self.changed))
        } else {
            (self.action().past_tense().to_owned(), self.changed)
        }
    }

    fn json(&self, options: &Options) -> Value {
        let skipped = self.skipped.iter().map(|Skipped { id, state, reason, .. }| {
            json!({ "id": id.to_string(), "state": state.map(State::as_str), "reason": reason })
        });
        let mut fields = json!({
            "action": self.action().as_str(),
            "dry_run": options.dry_run,
            "matched": self.matched(),
            "changed": self.changed.total,
            "dead": self.shown(options).1.dead,
            "may_be_in_flight": self.may_be_in_flight,
            "skipped": skipped.collect::<Vec<_>>(),
            "warnings": self.warnings,
            "locked": self.locked,
            "limit_reached": self.is_limit_reached(),
            "complete": self.complete && self.locked == 0,
        });
        if self.action() == Action::Retry {
            fields["scheduled"] = json!(self.scheduled);
        }
        fields
    }

    fn lines(&self, options: &Options) -> Vec<String> {
        let (verb, shown) = self.shown(options);
        let dead = if self.repair.include_dead { format!(" ({} dead)", shown.dead) } else { String::new() };
        let mut lines = vec![format!("{verb} {}{dead}", messages(shown.total))];
        lines.extend((self.locked > 0).then(|| skipped_as_locked(self.locked)));
        lines.extend(self.is_limit_reached().then(|| "the limit was reached; there may be more".to_owned()));
        lines
    }

    /// Prints these totals, after the result of `each` outbox if there are many.
    pub(super) fn print(&self, each: Option<&Batch<Job<'_>>>, options: &Options) -> Result<(), Failure> {
        let mut output = Output::new();
        if options.json {
            let entry = |Outcome { name, result, .. }: &Outcome<Job<'_>>| {
                let mut entry = result.as_ref().map_or_else(|_| json!({}), |job| job.report.json(options));
                if let Some(failure) = result.as_ref().map_or_else(Some, |job| job.failure.as_ref()) {
                    entry["error"] = json!(batch::explain(failure, name));
                }
                entry["name"] = json!(name);
                entry
            };
            let mut totals = self.json(options);
            each.inspect(|jobs| totals["outboxes"] = jobs.outcomes.iter().map(entry).collect());
            output.json(&totals)?;
        } else {
            let mut lines = self.lines(options);
            if let Some(Batch { outcomes, .. }) = each {
                for Outcome { name, result, .. } in outcomes {
                    let text = match result {
                        Ok(Job { report, failure: None, .. }) => report.lines(options).join("; "),
                        Ok(Job { report, .. }) => format!("failed; {}", report.lines(options).join("; ")),
                        Err(_) => "failed".to_owned(),
                    };
                    output.line(format_args!("{name}: {text}"))?;
                }
                lines[0] = format!("{}: {}", outbox_count(outcomes.len()), lines[0]);
            }
            output.line(lines.join("\n"))?;
        }
        output.finish()?;
        let (verb, shown) = self.shown(options);
        if self.complete && shown.total < self.matched() {
            let count = messages(self.matched() - shown.total);
            warn(&format!("{count} not {verb}: a relay or another operator changed the state first"));
        }
        Ok(())
    }
}

/// The line about expired messages that could not be deleted.
pub(crate) fn skipped_as_locked(count: u64) -> String {
    format!("skipped {} that another transaction has locked; run it again later", messages(count))
}
