//! Decides whether a failure points at the message or at its target.
//!
//! Starts and results are numbered in one sequence per publisher, which orders them.

/// What a destination or target has accepted and refused.
#[derive(Debug, Default)]
pub(super) struct Evidence {
    /// The latest start of an attempt that was accepted.
    newest_accepted: u64,
    /// The latest acceptance.
    accepted_at: u64,
    /// The messages that have failed since then, other than those that were blamed.
    unexplained: usize,
}

/// A message's previous failure, as one destination or target judged it.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Failure {
    pub(super) began: u64,
    pub(super) ended: u64,
    pub(super) was_blamed: bool,
}

impl Evidence {
    pub(super) fn unexplained(&self) -> usize {
        self.unexplained
    }

    pub(super) fn accepted(&mut self, began: u64, ended: u64) {
        *self = Self { newest_accepted: self.newest_accepted.max(began), accepted_at: ended, unexplained: 0 };
    }

    /// Adds the latest acceptance of any relay, unless it is known.
    pub(super) fn catch_up(&mut self, began: u64, ended: u64) {
        if ended > self.accepted_at {
            self.accepted(began, ended);
        }
    }

    /// Whether an attempt that began after this one was accepted.
    pub(super) fn has_overtaken(&self, began: u64) -> bool {
        self.newest_accepted > began
    }

    /// Records a failure, and returns whether the message is to blame.
    ///
    /// It is if a later attempt was accepted. If no other message is failing, weaker evidence is enough for a repeated
    /// failure: an acceptance during the previous attempt, or that it was blamed before.
    pub(super) fn blames(&mut self, began: u64, previous: Option<Failure>) -> bool {
        let is_counted = previous.is_some_and(|last| !last.was_blamed && last.ended > self.accepted_at);
        let others = self.unexplained.saturating_sub(usize::from(is_counted));
        let is_blamed = self.has_overtaken(previous.map_or(began, |last| last.began))
            || others == 0 && previous.is_some_and(|last| last.was_blamed || self.accepted_at > last.began);
        self.unexplained = others + usize::from(!is_blamed);
        is_blamed
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    /// Runs events such as `a(`, `a+` and `a-`: message `a` starts, is accepted or fails. Returns who was blamed.
    fn blamed(script: &str) -> String {
        let (mut evidence, mut starts, mut failures) = (Evidence::default(), HashMap::new(), HashMap::new());
        let mut blamed = String::new();
        for (number, event) in (1..).zip(script.split(' ')) {
            let (message, kind) = event.split_at(1);
            match kind {
                "(" => drop(starts.insert(message, number)),
                "+" => evidence.accepted(starts[message], number),
                _ => {
                    let was_blamed = evidence.blames(starts[message], failures.get(message).copied());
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
