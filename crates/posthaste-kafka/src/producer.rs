//! A librdkafka producer, and the errors that it reports in the background.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use posthaste_connect::Secret;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::producer::{BaseProducer, DeliveryResult, Producer as _, ProducerContext, ThreadedProducer};
use rdkafka::{ClientConfig, ClientContext, Message};
use tokio::sync::oneshot;

const TOKEN_START_CHARS: usize = 12;
const NEEDS_IDEMPOTENT_WRITE: &str = "no permission to write idempotently (CLUSTER_AUTHORIZATION_FAILED); grant \
    IdempotentWrite on the cluster, or kafka-cluster:WriteDataIdempotently on Amazon MSK";

pub(crate) type Producer = ThreadedProducer<Context>;

/// Passes on delivery reports. It also keeps the last connection error, because a report only says "timed out".
#[derive(Clone, Default)]
pub(crate) struct Context(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    last_error: Option<ConnectionError>,
    was_login_refused: bool,
    /// Whether the statistics have shown a producer id.
    has_producer_id: bool,
    /// The start of the OAUTHBEARER token.
    token_start: Option<String>,
}

#[derive(Clone)]
pub(crate) struct ConnectionError {
    pub(crate) text: String,
    /// Whether a broker answered, but the TLS handshake or the login failed.
    pub(crate) is_security: bool,
}

impl Context {
    /// The last error since the last delivery.
    pub(crate) fn last_error(&self) -> Option<ConnectionError> {
        self.lock().last_error.clone()
    }

    /// Whether a broker has given the producer its id. This needs `statistics.interval.ms`.
    pub(crate) fn has_producer_id(&self) -> bool {
        self.lock().has_producer_id
    }

    /// Whether a broker has refused a login since the last call.
    pub(crate) fn take_refusal(&self) -> bool {
        std::mem::take(&mut self.lock().was_login_refused)
    }

    /// Keeps a token out of reasons and logs, even if a broker quotes it and librdkafka truncates that.
    pub(crate) fn hide(&self, token: &Secret) {
        self.lock().token_start = Some(token.expose().chars().take(TOKEN_START_CHARS).collect());
    }

    fn without_token(&self, text: &str) -> String {
        match self.lock().token_start.as_ref().and_then(|start| text.split_once(start)) {
            Some((before, _)) => format!("{before}***"),
            None => text.to_owned(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ClientContext for Context {
    fn log(&self, _: RDKafkaLogLevel, facility: &str, message: &str) {
        tracing::debug!(facility, "librdkafka: {}", self.without_token(message));
    }

    fn stats_raw(&self, json: &[u8]) {
        let statistics: serde_json::Value = serde_json::from_slice(json).unwrap_or_default();
        self.lock().has_producer_id = statistics["eos"]["idemp_state"] == "Assigned";
    }

    fn error(&self, error: KafkaError, reason: &str) {
        let is_security = match code(&error) {
            // This error follows the one that names the cause, and must not replace it.
            RDKafkaErrorCode::AllBrokersDown => return,
            code => matches!(code, RDKafkaErrorCode::Authentication | RDKafkaErrorCode::SSL),
        };

        // The timing at the end would make each occurrence a different reason.
        let without_timing = reason.rsplit_once(" (after ").map_or(reason, |(text, _)| text);
        let text = match code(&error) {
            RDKafkaErrorCode::ClusterAuthorizationFailed => NEEDS_IDEMPOTENT_WRITE.to_owned(),
            _ => self.without_token(without_timing),
        };
        let mut state = self.lock();
        state.last_error = Some(ConnectionError { text, is_security });
        state.was_login_refused |= code(&error) == RDKafkaErrorCode::Authentication;
    }
}

impl ProducerContext for Context {
    type DeliveryOpaque = Box<oneshot::Sender<Result<(), RDKafkaErrorCode>>>;

    fn delivery(&self, result: &DeliveryResult<'_>, report: Self::DeliveryOpaque) {
        let outcome = match result {
            // No broker confirmed this record: librdkafka inferred it from the success of a later batch. That is wrong
            // after a producer's first write to a partition, where brokers accept any sequence number.
            Ok(message) if message.offset() < 0 => Err(RDKafkaErrorCode::Inconsistent),
            Ok(_) => {
                self.lock().last_error = None;
                Ok(())
            }
            Err((error, _)) => Err(code(error)),
        };
        // An error means that the publish was dropped.
        let _ = report.send(outcome);
    }
}

pub(crate) fn code(error: &KafkaError) -> RDKafkaErrorCode {
    error.rdkafka_error_code().unwrap_or(RDKafkaErrorCode::Unknown)
}

pub(crate) fn create(config: &ClientConfig, context: Context) -> Result<Producer, String> {
    config.create_with_context(context).map_err(describe)
}

/// librdkafka recovers from everything but a fatal error.
pub(crate) fn is_usable(producer: &Producer) -> bool {
    producer.client().fatal_error().is_none()
}

/// The error that has made a producer unusable, if any.
pub(crate) fn fatal_error(producer: &Producer) -> Option<String> {
    producer.client().fatal_error().map(|(code, text)| match code {
        RDKafkaErrorCode::ClusterAuthorizationFailed => NEEDS_IDEMPOTENT_WRITE.to_owned(),
        _ => text,
    })
}

/// Has librdkafka check a configuration and load its files. Without brokers, it makes no connection.
pub(crate) fn validate(config: &ClientConfig) -> Result<(), String> {
    config.create_with_context::<_, BaseProducer<Context>>(Context::default()).map(drop).map_err(describe)
}

fn describe(error: KafkaError) -> String {
    match error {
        // Its `Display` would print the value, which may be a password.
        KafkaError::ClientConfig(_, cause, name, _) => {
            format!("invalid Kafka property {name:?}: {}", cause.trim())
        }
        KafkaError::ClientCreation(cause) => format!("invalid Kafka settings: {cause}"),
        error => format!("invalid Kafka settings: {error}"),
    }
}
