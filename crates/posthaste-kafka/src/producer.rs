//! A librdkafka producer, and the errors that it reports in the background.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::producer::{BaseProducer, DeliveryResult, Producer as _, ProducerContext, ThreadedProducer};
use rdkafka::{ClientConfig, ClientContext, Message};
use tokio::sync::oneshot;

pub(crate) type Producer = ThreadedProducer<Context>;

/// Passes on delivery reports. It also keeps the last connection error, because a report only says "timed out".
#[derive(Clone, Default)]
pub(crate) struct Context(Arc<Mutex<Option<ConnectionError>>>);

#[derive(Clone)]
pub(crate) struct ConnectionError {
    pub(crate) text: String,
    /// Whether a broker answered, but the TLS handshake or the login failed.
    pub(crate) is_security: bool,
}

impl Context {
    /// The last error since the last delivery.
    pub(crate) fn last_error(&self) -> Option<ConnectionError> {
        self.lock().clone()
    }

    fn lock(&self) -> MutexGuard<'_, Option<ConnectionError>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ClientContext for Context {
    fn log(&self, _: RDKafkaLogLevel, facility: &str, message: &str) {
        tracing::debug!(facility, "librdkafka: {message}");
    }

    fn error(&self, error: KafkaError, reason: &str) {
        let is_security = match code(&error) {
            // It follows the error that has the cause.
            RDKafkaErrorCode::AllBrokersDown => return,
            code => matches!(code, RDKafkaErrorCode::Authentication | RDKafkaErrorCode::SSL),
        };
        // The timing at the end would make each occurrence a different reason.
        let text = reason.rsplit_once(" (after ").map_or(reason, |(text, _)| text).to_owned();
        *self.lock() = Some(ConnectionError { text, is_security });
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
                *self.lock() = None;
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
