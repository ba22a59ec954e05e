//! Distinguishes a server that refuses requests because it is busy from one that refuses certain targets.
//!
//! Both throttle some requests and accept others, but only a busy receiver accepts the retries.

use crate::relay::engine::protocol::{Attempt, QueueKey};
use crate::relay::scope::Scope;

/// After this many throttled retries in a row, the refusals are not attributed to load.
const MAX_FAILED_RETRIES: usize = 3;

/// What a throttled request suggests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Hint {
    None,
    /// The server is overloaded, and its targets share its capacity.
    Busy,
    /// The earlier hints were wrong.
    NotBusy,
}

#[derive(Debug, Default)]
pub(super) struct Shedding {
    last: Option<Scope>,
    failed_retries: usize,
}

impl Shedding {
    pub(super) fn accepted(&mut self, attempt: &Attempt) {
        if attempt.queue_key.is_repeat {
            self.failed_retries = 0;
        }
    }

    pub(super) fn throttled(&mut self, attempt: &Attempt) -> Hint {
        let QueueKey { scope: target, is_repeat } = attempt.queue_key;
        self.failed_retries = self.failed_retries.saturating_add(usize::from(is_repeat));
        let previous = self.last.replace(target);
        let is_other_target = previous.is_some_and(|previous| previous != target);

        if is_repeat && self.failed_retries == MAX_FAILED_RETRIES {
            Hint::NotBusy
        } else if is_other_target && self.failed_retries < MAX_FAILED_RETRIES {
            Hint::Busy
        } else {
            Hint::None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_suggest_load_until_retries_keep_failing() {
        let mut shedding = Shedding::default();
        let attempt = |number, target, is_repeat| Attempt {
            queue_key: QueueKey { scope: Scope::of(Some(target)), is_repeat },
            ..Attempt::numbered(number)
        };
        let first = attempt(1, "a", false);
        let retry = attempt(2, "b", true);
        let second = attempt(3, "a", false);
        let other = attempt(4, "b", false);
        let hints =
            [&first, &second, &other, &retry, &retry, &retry, &first].map(|it| shedding.throttled(it));
        let none = Hint::None;
        assert_eq!(hints, [none, none, Hint::Busy, none, none, Hint::NotBusy, none]);
        shedding.accepted(&retry);
        assert_eq!(shedding.throttled(&other), Hint::Busy);
    }
}
