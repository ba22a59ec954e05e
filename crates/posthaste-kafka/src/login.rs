//! Keeps the producers supplied with an OAUTHBEARER token.

use std::ffi::{CString, c_char};
use std::sync::{Arc, Weak};
use std::time::{Duration, UNIX_EPOCH};

use posthaste::{Clock, FailureCause, PublishError, SystemClock};
use posthaste_connect::Secret;
use posthaste_connect::credentials::Cache;
use rdkafka::bindings::{rd_kafka_oauthbearer_set_token, rd_kafka_resp_err_t};
use rdkafka::producer::Producer as _;

use crate::OAuthBearer;
use crate::producer::Producer;

/// How often a producer's token is compared with the cache.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// librdkafka uses a token's expiry only to ask for the next one, which the cache decides instead.
const REPORTED_LIFETIME: Duration = Duration::from_hours(24);

pub(crate) struct Login {
    pub(crate) tokens: Cache<Secret>,
    extensions: Vec<(String, String)>,
}

impl Login {
    pub(crate) fn new(bearer: OAuthBearer) -> Arc<Self> {
        Arc::new(Self { extensions: bearer.extensions.clone(), tokens: Cache::new(move || bearer.request()) })
    }

    /// Waits until there is a valid token.
    pub(crate) async fn ready(&self, limit: Duration) -> Result<(), PublishError> {
        tokio::time::timeout(limit, self.tokens.get()).await.map_err(|_| Self::timed_out())?.map(drop)
    }

    pub(crate) fn timed_out() -> PublishError {
        PublishError::unavailable("timed out waiting for the source of Kafka's token")
            .with_cause(FailureCause::Timeout)
    }

    /// Gives a producer every new token. An idle producer needs them too, because a broker can ask it to log in again at any
    /// time. Returns `Ok` once it is dropped, and an error once there is no valid token.
    pub(crate) async fn supply(self: Arc<Self>, producer: Weak<Producer>) -> Result<(), PublishError> {
        let mut current = None;
        loop {
            let token = self.tokens.get().await?;
            {
                let Some(producer) = producer.upgrade() else { return Ok(()) };
                if producer.context().take_refusal() {
                    self.tokens.doubt();
                }
                if current.as_ref() != Some(&token)
                    && set_token(&producer, &token, &self.extensions).is_some()
                {
                    producer.context().hide(&token);
                    current = Some(token);
                }
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}

/// Sets the token for later logins. It fails only for text that [`OAuthBearer`] refuses.
#[expect(
    unsafe_code,
    reason = "the rdkafka crate cannot send SASL extensions, which Confluent Cloud requires"
)]
fn set_token(producer: &Producer, token: &Secret, extensions: &[(String, String)]) -> Option<()> {
    let token = CString::new(token.expose()).ok()?;
    let texts = extensions
        .iter()
        .flat_map(|(name, value)| [name, value])
        .map(|text| CString::new(text.as_str()).ok());
    let texts: Vec<_> = texts.collect::<Option<_>>()?;
    let mut pointers: Vec<_> = texts.iter().map(|text| text.as_ptr()).collect();
    let expiry = (SystemClock.now() + REPORTED_LIFETIME)
        .duration_since(UNIX_EPOCH)
        .ok()?
        .as_millis()
        .try_into()
        .ok()?;
    let mut error: [c_char; 256] = [0; 256];
    // SAFETY: The borrow keeps the client alive, and the function locks its state. The strings end with NUL, each length is
    // that of its array, and all of them outlive the call. librdkafka copies them and keeps no pointer.
    let code = unsafe {
        rd_kafka_oauthbearer_set_token(
            producer.client().native_ptr(),
            token.as_ptr(),
            expiry,
            c"posthaste".as_ptr(),
            pointers.as_mut_ptr(),
            pointers.len(),
            error.as_mut_ptr(),
            error.len(),
        )
    };
    (code == rd_kafka_resp_err_t::RD_KAFKA_RESP_ERR_NO_ERROR).then_some(())
}
