//! Finds out before a publish whether the stream would keep the message.
//!
//! A stream with interest retention acknowledges a message that no consumer wants, and drops it. It also remembers the
//! message's id, and would drop a retry as a duplicate. So a check after the publish would be too late.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use posthaste::PublishError;
use tokio::sync::Mutex as AsyncMutex;
use tokio::time::{Instant, timeout};

use crate::streams::{Api, ApiError, Kept, StreamConfig};

/// How long an answer is used. In the second half of that time, one publish renews it while the others continue.
const LIFETIME: Duration = Duration::from_secs(2);
/// How long an answer is used after it could not be renewed.
const LIFETIME_AFTER_FAILURE: Duration = Duration::from_secs(10);
/// How long the publisher refrains from a lookup that is forbidden, or that cannot reach the stream.
const PAUSE: Duration = Duration::from_secs(30);

pub(crate) enum Verdict {
    Kept,
    /// The stream with this name would drop the message.
    Dropped(String),
    /// A lookup that began at this time found no stream.
    NotFound(Instant),
    /// Lookups are paused.
    Unchecked,
}

/// A cache of the streams that have captured a subject.
pub(crate) struct Interest {
    state: Mutex<State>,
    /// Held by the first of several concurrent searches for a stream.
    search: AsyncMutex<()>,
    lookup_timeout: Duration,
}

#[derive(Default)]
struct State {
    streams: HashMap<String, Known>,
    /// Until then, the publisher does not search for further streams.
    paused_until: Option<Instant>,
    /// When a stream that no search had found first acknowledged a message.
    first_hidden_ack: Option<Instant>,
}

#[derive(Clone)]
struct Known {
    stream: Arc<Stream>,
    checked_at: Instant,
    lifetime: Duration,
    /// Held while the answer is being renewed.
    renewal: Arc<AsyncMutex<()>>,
}

struct Stream {
    config: StreamConfig,
    kept: Kept,
}

impl Known {
    fn keeps(&self, subject: &str) -> bool {
        self.stream.kept.includes(&self.stream.config, subject)
    }

    fn name(&self) -> &str {
        self.stream.config.name()
    }

    fn verdict(&self, subject: &str) -> Verdict {
        if self.keeps(subject) { Verdict::Kept } else { Verdict::Dropped(self.name().to_owned()) }
    }
}

impl Interest {
    pub(crate) fn new(publish_timeout: Duration) -> Self {
        Self { state: Mutex::default(), search: AsyncMutex::default(), lookup_timeout: publish_timeout / 4 }
    }

    /// Whether a message with this subject would be kept. An error means that the connection has failed.
    pub(crate) async fn check(&self, api: Api<'_>, subject: &str) -> Result<Verdict, PublishError> {
        let began = Instant::now();
        // The lookups are boxed, so that they do not enlarge the future of every publish.
        if let Some(known) = self.known(subject) {
            let age = began.saturating_duration_since(known.checked_at);
            let is_being_renewed = || known.renewal.try_lock().is_err();
            let is_usable = age < known.lifetime / 2 || (age < known.lifetime && is_being_renewed());
            // A message is never refused because of an earlier answer, since its consumer may exist by now.
            if is_usable && known.keeps(subject) {
                return Ok(Verdict::Kept);
            }
            Box::pin(self.renew(api, &known)).await?;
        }

        if self.known(subject).is_none() {
            if self.is_paused() {
                return Ok(Verdict::Unchecked);
            }
            Box::pin(self.search(api, subject)).await?;
        }
        Ok(self.known(subject).map_or(Verdict::NotFound(began), |known| known.verdict(subject)))
    }

    /// Notes that a stream has acknowledged a message. If no search finds that stream even afterwards, it is out of the
    /// API's reach, as behind a leaf node connection. The first such case proves nothing, because the stream may be new.
    pub(crate) fn acknowledged(&self, verdict: &Verdict) {
        let Verdict::NotFound(began) = verdict else { return };
        let mut state = self.state();
        if *state.first_hidden_ack.get_or_insert_with(Instant::now) < *began {
            state.paused_until = Some(Instant::now() + PAUSE);
        }
    }

    async fn renew(&self, api: Api<'_>, known: &Known) -> Result<(), PublishError> {
        let _renewal = known.renewal.lock().await;
        let name = known.name();
        let is_done = self.state().streams.get(name).is_none_or(|it| it.checked_at != known.checked_at);
        if is_done {
            return Ok(());
        }

        match self.within_limit(self.load(api, name)).await {
            Ok(()) => {}
            Err(ApiError::Connection(error)) => return Err(error),
            Err(ApiError::NoStream | ApiError::Forbidden(_)) => {
                self.state().streams.remove(name);
            }
            Err(ApiError::Unavailable) => {
                if let Some(known) = self.state().streams.get_mut(name) {
                    known.checked_at = Instant::now();
                    known.lifetime = LIFETIME_AFTER_FAILURE;
                }
            }
        }
        Ok(())
    }

    /// Searches for the stream of a subject. A search in progress often finds the same stream, so this waits for one. It
    /// does not wait for more, because each subject that has no stream needs its own search.
    async fn search(&self, api: Api<'_>, subject: &str) -> Result<(), PublishError> {
        let first = self.search.try_lock();
        if first.is_err() {
            drop(self.search.lock().await);
            if self.known(subject).is_some() || self.is_paused() {
                return Ok(());
            }
        }

        let search = async {
            for name in api.names(subject).await? {
                self.load(api, &name).await?;
                self.state().first_hidden_ack = None;
            }
            Ok(())
        };
        match self.within_limit(search).await {
            Err(ApiError::Connection(error)) => return Err(error),
            Err(ApiError::Forbidden(_)) => self.state().paused_until = Some(Instant::now() + PAUSE),
            Ok(()) | Err(ApiError::NoStream | ApiError::Unavailable) => {}
        }
        Ok(())
    }

    async fn load(&self, api: Api<'_>, name: &str) -> Result<(), ApiError> {
        let info = api.info(name).await?;
        let (kept, lifetime) = match api.kept(&info).await {
            // The stream has consumers, but their filters are unknown.
            Err(ApiError::Forbidden(_)) => (Kept::All, PAUSE),
            kept => (kept?, LIFETIME),
        };

        let stream = Arc::new(Stream { config: info.config, kept });
        let streams = &mut self.state().streams;
        let renewal = streams.get(name).map_or_default(|known| known.renewal.clone());
        streams.insert(name.to_owned(), Known { stream, checked_at: Instant::now(), lifetime, renewal });
        Ok(())
    }

    async fn within_limit(&self, lookup: impl Future<Output = Result<(), ApiError>>) -> Result<(), ApiError> {
        timeout(self.lookup_timeout, lookup).await.unwrap_or(Err(ApiError::Unavailable))
    }

    /// The stream of a subject. If the subject has moved to another stream, the later answer is the right one.
    fn known(&self, subject: &str) -> Option<Known> {
        let state = self.state();
        let capturing = state.streams.values().filter(|known| known.stream.config.captures(subject));
        capturing.max_by_key(|known| known.checked_at).cloned()
    }

    fn is_paused(&self) -> bool {
        self.state().paused_until.is_some_and(|end| Instant::now() < end)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
