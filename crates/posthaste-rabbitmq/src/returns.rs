//! Which publish a returned message belongs to, and from when on that is certain.
//!
//! The broker returns messages in the order in which they were published, each before its own confirmation. lapin keeps
//! them in a queue, and hands the first one to whichever confirmation it completes next. So the returns seen so far are
//! always the first ones in the order of publishing: of a publish before the latest of them it is certain whether it was
//! returned. One after it, whose confirmation came with another's message, may have its own still in lapin's queue. If
//! it has, more returned messages are without a confirmation than are in the queue, so one of them has been seen
//! already. As long as there is one of those, such a publish waits for the next confirmation.

/// What is known of one publish.
#[derive(Debug)]
pub(crate) struct ReturnState {
    number: u64,
    /// Its confirmation came with a returned message, its own or another's.
    pub(crate) carried_return: bool,
    /// It was returned.
    pub(crate) returned: bool,
}

impl ReturnState {
    /// Rises in the order of publishing.
    pub(crate) fn number(&self) -> u64 {
        self.number
    }
}

/// The returns of one channel.
#[derive(Debug, Default)]
pub(crate) struct Returns {
    next: u64,
    /// The latest publish that is known to be returned.
    latest: Option<u64>,
}

impl Returns {
    /// A publish begins, after all others.
    pub(crate) fn publish(&mut self) -> ReturnState {
        self.next += 1;
        ReturnState { number: self.next, carried_return: false, returned: false }
    }

    /// A publish was returned.
    pub(crate) fn set_returned(&mut self, state: &mut ReturnState) {
        state.returned = true;
        self.latest = self.latest.max(Some(state.number));
    }

    /// Whether it is certain that a confirmed publish was returned, or not. `owed`: some publish that was returned is
    /// not confirmed yet.
    pub(crate) fn is_certain(&self, state: &ReturnState, has_unconfirmed_return: bool) -> bool {
        !has_unconfirmed_return || state.returned || !state.carried_return || Some(state.number) < self.latest
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use proptest::prelude::*;

    use super::*;

    struct Publish {
        state: ReturnState,
        unroutable: bool,
        confirmed: bool,
        reported: Option<bool>,
    }

    /// lapin's part: messages are queued as they are returned, and a confirmation takes the first one along.
    fn confirm(publishes: &[Publish], queue: &mut VecDeque<usize>, index: usize) -> (usize, Option<usize>) {
        assert!(!publishes[index].confirmed);
        (index, queue.pop_front())
    }

    /// Our part, after a look that has brought these confirmations.
    fn poll(publishes: &mut [Publish], returns: &mut Returns, confirms: &mut Vec<(usize, Option<usize>)>) {
        for (index, message) in confirms.drain(..) {
            publishes[index].confirmed = true;
            publishes[index].state.carried_return = message.is_some();
            if let Some(message) = message {
                returns.set_returned(&mut publishes[message].state);
            }
        }
        let has_unconfirmed_return =
            publishes.iter().any(|publish| publish.state.returned && !publish.confirmed);
        for publish in publishes.iter_mut().filter(|publish| publish.confirmed && publish.reported.is_none())
        {
            if returns.is_certain(&publish.state, has_unconfirmed_return) {
                publish.reported = Some(publish.state.returned);
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2_000))]

        /// Confirmations in any order, looks at any time: everybody is told the truth, and nobody is left waiting.
        #[test]
        fn every_publish_gets_its_own_outcome(
            unroutable in prop::collection::vec(any::<bool>(), 1..12),
            choices in prop::collection::vec((any::<prop::sample::Index>(), any::<bool>(), 0..4_usize), 60),
        ) {
            let (mut returns, mut queue, mut confirms) = (Returns::default(), VecDeque::new(), Vec::new());
            let mut publishes: Vec<Publish> = Vec::new();
            let (mut remaining, mut unconfirmed) = (unroutable.into_iter(), Vec::new());
            for (pick, polls, more) in choices {
                for unroutable in remaining.by_ref().take(more) {
                    if unroutable {
                        queue.push_back(publishes.len());
                    }
                    unconfirmed.push(publishes.len());
                    publishes.push(Publish { state: returns.publish(), unroutable, confirmed: false, reported: None });
                }
                if !unconfirmed.is_empty() {
                    let index = unconfirmed.remove(pick.index(unconfirmed.len()));
                    confirms.push(confirm(&publishes, &mut queue, index));
                }
                if polls {
                    poll(&mut publishes, &mut returns, &mut confirms);
                }
            }
            for index in unconfirmed {
                confirms.push(confirm(&publishes, &mut queue, index));
            }
            poll(&mut publishes, &mut returns, &mut confirms);
            for publish in &publishes {
                prop_assert_eq!(publish.reported, Some(publish.unroutable));
            }
        }
    }
}
