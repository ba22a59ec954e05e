//! The token that all requests share, and when to replace it.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use posthaste::PublishError;
use posthaste::internal::backoff::exponential;
use reqwest::header::HeaderValue;
use tokio::sync::watch;
use tokio::time::Instant;

use super::endpoint::{Grant, Refusal, TokenEndpoint};

/// A token is refreshed this long before it expires, or halfway through a short lifetime.
const REFRESH_MARGIN: Duration = Duration::from_mins(5);
/// A token is no longer sent this long before it expires, or for the last tenth of a short lifetime.
const EXPIRY_MARGIN: Duration = Duration::from_secs(10);
/// For a token without a stated lifetime, which stays in use until it is replaced or refused.
const DEFAULT_REFRESH_INTERVAL: Duration = Duration::from_mins(10);
/// The pause after a failed token request.
const MIN_RETRY_DELAY: Duration = Duration::from_millis(250);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(5);
/// Short, because `posthaste resume` cannot end this pause.
const MAX_RETRY_AFTER: Duration = Duration::from_mins(5);
/// The pause between renewals after a 401, while they do not help.
const MIN_RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
const MAX_RENEWAL_INTERVAL: Duration = Duration::from_secs(30);

type Outcome = Result<Arc<Token>, String>;

/// Makes at most one token request at a time. It runs in its own task, so callers may be dropped at any time.
pub(crate) struct TokenCache {
    endpoint: TokenEndpoint,
    state: Mutex<State>,
}

pub(crate) struct Token {
    pub(crate) authorization: HeaderValue,
    refresh_at: Instant,
    expires_at: Option<Instant>,
}

#[derive(Default)]
struct State {
    token: Option<Arc<Token>>,
    /// The token request in flight.
    request: Option<watch::Receiver<Option<Outcome>>>,
    /// Why the last token request failed.
    failure: Option<String>,
    retries: Pause,
    renewals: Pause,
}

/// A pause that doubles each time it starts.
#[derive(Default)]
struct Pause {
    until: Option<Instant>,
    count: u32,
}

impl TokenCache {
    pub(crate) fn new(endpoint: TokenEndpoint) -> Arc<Self> {
        Arc::new(Self { endpoint, state: Mutex::default() })
    }

    /// Returns the cached token, and starts its refresh if that is due. Waits only if there is no valid token.
    pub(crate) async fn get(self: &Arc<Self>) -> Result<Arc<Token>, PublishError> {
        let request = {
            let (mut state, now) = (self.lock(), Instant::now());
            // A request ends without an outcome if its runtime shuts down.
            state.request.take_if(|request| request.has_changed().is_err());
            if state.request.is_none() && state.is_request_due(now) {
                state.request = Some(self.start_request());
            }
            if let Some(token) = state.valid_token(now) {
                return Ok(token.clone());
            }
            state.request.clone().ok_or_else(|| state.failure.clone().unwrap_or_default())
        };
        let mut request = request.map_err(PublishError::unavailable)?;
        let outcome = request.wait_for(Option::is_some).await.ok().and_then(|outcome| outcome.clone());
        outcome
            .unwrap_or_else(|| Err(self.endpoint.reason("the request was cancelled")))
            .map_err(PublishError::unavailable)
    }

    /// Returns the successor of a token that got a 401, or `None` if a recent renewal did not help.
    pub(crate) async fn renew(
        self: &Arc<Self>,
        refused: &Arc<Token>,
    ) -> Result<Option<Arc<Token>>, PublishError> {
        if !self.lock().discard(refused, Instant::now()) {
            return Ok(None);
        }
        self.get().await.map(Some)
    }

    /// Reports that the receiver accepted the token from [`renew`](Self::renew), so the next 401 is believed at once.
    pub(crate) fn renewal_helped(&self) {
        self.lock().renewals = Pause::default();
    }

    /// The error for a publish that timed out, if publishes are waiting for a token.
    pub(crate) fn timeout_error(&self) -> Option<PublishError> {
        let state = self.lock();
        (state.request.is_some() && state.valid_token(Instant::now()).is_none())
            .then(|| PublishError::unavailable(self.endpoint.timed_out()))
    }

    fn start_request(self: &Arc<Self>) -> watch::Receiver<Option<Outcome>> {
        let (cache, (sender, receiver)) = (self.clone(), watch::channel(None));
        tokio::spawn(async move {
            let result = cache.endpoint.request().await;
            sender.send_replace(Some(cache.lock().complete(result, Instant::now())));
        });
        receiver
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn valid_token(&self, now: Instant) -> Option<&Arc<Token>> {
        self.token.as_ref().filter(|token| token.expires_at.is_none_or(|expiry| now < expiry))
    }

    fn is_request_due(&self, now: Instant) -> bool {
        self.retries.is_over(now) && self.token.as_ref().is_none_or(|token| now >= token.refresh_at)
    }

    fn complete(&mut self, result: Result<Grant, Refusal>, now: Instant) -> Outcome {
        self.request = None;
        match result {
            Ok(grant) => {
                (self.failure, self.retries) = (None, Pause::default());
                Ok(self.token.insert(Arc::new(Token::new(grant, now))).clone())
            }
            Err(Refusal { reason, retry_after }) => {
                // Otherwise the relay logs the outage.
                if self.failure.is_none() && self.valid_token(now).is_some() {
                    tracing::warn!("{reason}; using the current token while it is valid");
                }
                self.retries.start(now, MIN_RETRY_DELAY, MAX_RETRY_DELAY);
                let requested = retry_after.map(|delay| now + delay.min(MAX_RETRY_AFTER));
                self.retries.until = self.retries.until.max(requested);
                Err(self.failure.insert(reason).clone())
            }
        }
    }

    /// Returns whether the refused token is out of use.
    fn discard(&mut self, refused: &Arc<Token>, now: Instant) -> bool {
        if self.valid_token(now).is_some_and(|token| Arc::ptr_eq(token, refused)) {
            if !self.renewals.is_over(now) {
                return false;
            }
            self.renewals.start(now, MIN_RENEWAL_INTERVAL, MAX_RENEWAL_INTERVAL);
            self.token = None;
        }
        true
    }
}

impl Token {
    fn new(Grant { authorization, lifetime }: Grant, now: Instant) -> Self {
        let before_end = |fraction: u32, margin: Duration| {
            lifetime.map(|lifetime| now + lifetime.saturating_sub(margin.min(lifetime / fraction)))
        };
        Self {
            authorization,
            refresh_at: before_end(2, REFRESH_MARGIN).unwrap_or(now + DEFAULT_REFRESH_INTERVAL),
            expires_at: before_end(10, EXPIRY_MARGIN),
        }
    }
}

impl Pause {
    fn start(&mut self, now: Instant, min: Duration, max: Duration) {
        self.until = Some(now + exponential(min, self.count, max));
        self.count = self.count.saturating_add(1);
    }

    fn is_over(&self, now: Instant) -> bool {
        self.until.is_none_or(|until| now >= until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn issue(state: &mut State, seconds: Option<u32>, now: Instant) -> Arc<Token> {
        let lifetime = seconds.map(|seconds| SECOND * seconds);
        state.complete(Ok(Grant { authorization: HeaderValue::from_static("t"), lifetime }), now).unwrap()
    }

    #[test]
    fn a_token_is_refreshed_before_it_goes_out_of_use() {
        for (lifetime, refresh, expiry) in
            [(Some(3600), 3300, Some(3590)), (Some(20), 10, Some(18)), (None, 600, None)]
        {
            let (mut state, start) = (State::default(), Instant::now());
            issue(&mut state, lifetime, start);
            let first = |holds: &dyn Fn(Instant) -> bool| (0..9999).find(|n| holds(start + SECOND * *n));
            assert_eq!(first(&|now| state.is_request_due(now)), Some(refresh));
            assert_eq!(first(&|now| state.valid_token(now).is_none()), expiry);
        }
    }

    #[test]
    fn failed_requests_keep_the_token_and_are_paced() {
        let (mut state, start) = (State::default(), Instant::now());
        issue(&mut state, None, start);
        let now = start + DEFAULT_REFRESH_INTERVAL;
        for (retry_after, millis) in [
            (None, 250),
            (None, 500),
            (Some(0), 1000),
            (Some(60), 60_000),
            (Some(9999), 300_000),
            (None, 5000),
        ] {
            let refusal =
                Refusal { reason: "down".into(), retry_after: retry_after.map(Duration::from_secs) };
            assert!(state.complete(Err(refusal), now).is_err() && state.valid_token(now).is_some());
            let due = |millis| state.is_request_due(now + Duration::from_millis(millis));
            assert!(!due(millis - 1) && due(millis), "{millis}");
        }
    }

    #[test]
    fn renewals_that_do_not_help_become_rare() {
        let (mut state, start) = (State::default(), Instant::now());
        let first = issue(&mut state, None, start);
        let (mut token, mut renewals) = (first.clone(), Vec::new());
        for second in 0..100 {
            let now = start + SECOND * second;
            if state.discard(&token, now) {
                token = issue(&mut state, None, now);
                renewals.push(second);
            }
            // A late 401 for an earlier token does not affect the current one.
            assert!(state.discard(&first, now) && state.valid_token(now).is_some());
        }
        assert_eq!(renewals, [0, 1, 3, 7, 15, 31, 61, 91]);
    }
}
