//! The size limit of a batch, which follows the 413 responses of each URL.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use posthaste::MessageId;
use reqwest::Url;
use tokio::time::Instant;

/// How long a refusal lowers the limit. The receiver's own limit may be raised at any time.
const MEMORY: Duration = Duration::from_mins(5);
/// Further refusals replace the oldest ones.
const MAX_REFUSALS: usize = 1_024;

pub(crate) struct BodyLimit {
    configured: usize,
    /// Those of one URL are ordered from the largest to the smallest.
    refusals: Mutex<Vec<Refusal>>,
}

struct Refusal {
    url: Url,
    bytes: usize,
    messages: Vec<MessageId>,
    at: Instant,
}

impl BodyLimit {
    pub(crate) fn new(configured: usize) -> Self {
        Self { configured, refusals: Mutex::default() }
    }

    /// Half of the smallest batch that was refused recently, or else the configured limit.
    pub(crate) fn get(&self, url: &Url, now: Instant) -> usize {
        smallest(&self.recent(now), url).map_or(self.configured, |bytes| bytes / 2)
    }

    /// Records a 413. A message that is too large alone explains why the batches that held it were refused.
    pub(crate) fn refused(&self, url: Url, messages: Vec<MessageId>, bytes: usize, now: Instant) {
        let mut refusals = self.recent(now);
        if let [message] = messages[..] {
            refusals.retain(|refusal| refusal.url != url || !refusal.messages.contains(&message));
        } else if smallest(&refusals, &url).is_none_or(|smallest| bytes < smallest) {
            if refusals.len() == MAX_REFUSALS {
                refusals.remove(0);
            }
            refusals.push(Refusal { url, bytes, messages, at: now });
        }
    }

    fn recent(&self, now: Instant) -> MutexGuard<'_, Vec<Refusal>> {
        let mut refusals = self.refusals.lock().unwrap_or_else(PoisonError::into_inner);
        refusals.retain(|refusal| now < refusal.at + MEMORY);
        refusals
    }
}

fn smallest(refusals: &[Refusal], url: &Url) -> Option<usize> {
    refusals.iter().rfind(|refusal| refusal.url == *url).map(|refusal| refusal.bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_lowers_the_limit_of_its_url_until_it_is_explained_or_old() {
        let (limit, now) = (BodyLimit::new(1_000), Instant::now());
        let [a, b, huge, other] = [(); 4].map(|()| MessageId::generate());
        let [url, other_url] = ["http://host/a", "http://host/b"].map(|text| Url::parse(text).unwrap());
        for (messages, bytes, expected) in [
            (vec![other], 5_000, 1_000),
            (vec![a, b], 800, 400),
            (vec![b, other], 900, 400),
            (vec![a, huge], 300, 150),
            (vec![huge], 250, 400),
        ] {
            limit.refused(url.clone(), messages, bytes, now);
            assert_eq!(
                (limit.get(&url, now), limit.get(&other_url, now)),
                (expected, 1_000),
                "after {bytes} bytes"
            );
        }
        assert_eq!((limit.get(&url, now + MEMORY / 2), limit.get(&url, now + MEMORY)), (400, 1_000));
    }
}
