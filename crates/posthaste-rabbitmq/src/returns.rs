//! Decides when it is certain whether a confirmed publish was returned.
//!
//! The broker returns messages in publishing order, each before its own confirmation. lapin queues them, and attaches the
//! first to whichever confirmation it completes next. The returns seen so far are therefore always the earliest ones, and
//! the outcome of any publish before the latest of them is certain.
//!
//! A later publish whose confirmation carried another publish's return may still have its own in lapin's queue. In that
//! case the unconfirmed returned publishes outnumber the other queued returns, so the return of one of them has been seen
//! already. While such an unconfirmed return exists, the later publish waits for the next confirmation.

/// The return status of one publish.
#[derive(Debug)]
pub(crate) struct ReturnState {
    /// Increases in publishing order.
    pub(crate) number: u64,
    /// Whether its confirmation carried a returned message, which may belong to another publish.
    pub(crate) carried_return: bool,
    pub(crate) returned: bool,
}

/// The returns of one channel.
#[derive(Debug, Default)]
pub(crate) struct Returns {
    next: u64,
    /// The latest publish that is known to be returned.
    latest: Option<u64>,
}

impl Returns {
    /// Registers the next publish.
    pub(crate) fn publish(&mut self) -> ReturnState {
        self.next += 1;
        ReturnState { number: self.next, carried_return: false, returned: false }
    }

    pub(crate) fn set_returned(&mut self, state: &mut ReturnState) {
        state.returned = true;
        self.latest = self.latest.max(Some(state.number));
    }

    /// Whether `state.returned` is final for a confirmed publish. `has_unconfirmed_return` is true if any publish is known
    /// to be returned but is not confirmed yet.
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

    /// Models lapin: returned messages are queued, and a confirmation carries the first one.
    fn confirm(publishes: &[Publish], queue: &mut VecDeque<usize>, index: usize) -> (usize, Option<usize>) {
        assert!(!publishes[index].confirmed);
        (index, queue.pop_front())
    }

    /// Models `InFlight::poll_settled` for a batch of confirmations.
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

        /// For any order of confirmations and any timing of polls, every publish completes with the correct outcome.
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
