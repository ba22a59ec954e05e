//! What a target has accepted and refused, and what that says about a message that fails.
//!
//! Starts and results are numbered in one sequence per publisher, which orders them.

use std::time::{Duration, Instant};

/// Failures that are further apart belong to different outages. It exceeds the longest pause between a relay's trials.
const OUTAGE_MEMORY: Duration = Duration::from_hours(1);

#[derive(Debug, Default)]
pub(crate) struct Evidence {
    /// The latest start of an attempt that was accepted.
    newest_accepted: u64,
    /// The latest acceptance.
    accepted_at: u64,
    /// The messages that have failed since then, other than those that were blamed.
    unexplained: usize,
    /// The first and the latest failure since then that was not charged to its message.
    outage: Option<(Instant, Instant)>,
}

/// A message's previous failure, as one destination or target judged it.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Failure {
    pub(crate) began: u64,
    pub(crate) ended: u64,
    pub(crate) was_blamed: bool,
}

/// How strongly the evidence points at a message, in ascending order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Blame {
    #[default]
    None,
    /// No other message fails. This one was blamed before, or another was accepted during its previous attempt.
    Sole,
    /// An attempt was accepted that began after this one, or after its previous one.
    Overtaken,
    /// An attempt was accepted that began after its previous one had failed.
    Proven,
}

impl Evidence {
    pub(crate) fn unexplained(&self) -> usize {
        self.unexplained
    }

    pub(crate) fn newest_accepted(&self) -> u64 {
        self.newest_accepted
    }

    pub(crate) fn has_accepted(&self) -> bool {
        self.accepted_at > 0
    }

    pub(crate) fn accepted(&mut self, began: u64, ended: u64) {
        *self =
            Self { newest_accepted: self.newest_accepted.max(began), accepted_at: ended, ..Self::default() };
    }

    /// Records the failure of an attempt. Any accepted attempt after `began` overtakes it.
    pub(crate) fn failed(&mut self, began: u64, previous: Option<Failure>) -> Blame {
        let is_counted = previous.is_some_and(|last| !last.was_blamed && last.ended > self.accepted_at);
        let others = self.unexplained.saturating_sub(usize::from(is_counted));

        let blame = match previous {
            Some(last) if self.newest_accepted > last.ended.max(last.began) => Blame::Proven,
            _ if self.newest_accepted > previous.map_or(began, |last| last.began) => Blame::Overtaken,
            Some(last) if others == 0 && (last.was_blamed || self.accepted_at > last.began) => Blame::Sole,
            _ => Blame::None,
        };
        self.unexplained = others + usize::from(blame == Blame::None);
        blame
    }

    /// When the current outage began. Only an acceptance ends it.
    pub(crate) fn failing_since(&self, now: Instant) -> Option<Instant> {
        let (first, latest) = self.outage?;
        (now < latest + OUTAGE_MEMORY).then_some(first)
    }

    /// Records a failure that was charged to the target.
    pub(crate) fn extend_outage(&mut self, now: Instant) {
        let first = self.failing_since(now).unwrap_or(now);
        self.outage = Some((first, now));
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    /// Runs events such as `a(`, `a+` and `a-`: message `a` starts, is accepted or fails. Returns who was blamed.
    fn blamed(script: &str) -> String {
        let mut evidence = Evidence::default();
        let mut starts = HashMap::new();
        let mut failures = HashMap::new();
        let mut blamed = String::new();
        for (number, event) in (1..).zip(script.split(' ')) {
            let (message, kind) = event.split_at(1);
            match kind {
                "(" => drop(starts.insert(message, number)),
                "+" => evidence.accepted(starts[message], number),
                _ => {
                    let was_blamed =
                        evidence.failed(starts[message], failures.get(message).copied()) > Blame::None;
                    failures.insert(message, Failure { began: starts[message], ended: number, was_blamed });
                    blamed.push_str(if was_blamed { message } else { "." });
                }
            }
        }
        blamed
    }

    #[test]
    fn a_message_is_blamed_only_if_others_succeed() {
        for (script, expected, why) in [
            ("b( b+ a( a- a( a- a( a-", "...", "an outage with one message"),
            ("a( b( b+ a- a( a- a( a-", "aaa", "overtaken, and then the only one to fail"),
            ("a( a- b( b+ a( a-", ".a", "another succeeded in between"),
            ("b( a( a- b+ a( a- a( a-", ".aa", "the last of a batch"),
            ("b( a( c( b+ a- c- a( a- c( c-", "....", "the start of an outage"),
            ("a( b( b+ a- c( c- a( a- a( a-", "a.a.", "an outage after it was blamed"),
        ] {
            assert_eq!(blamed(script), expected, "{why}");
        }
    }
}
