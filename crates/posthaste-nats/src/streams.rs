//! Reads the settings of streams and their consumers.

use async_nats::Request;
use async_nats::jetstream::ErrorCode;
use async_nats::jetstream::response::Response;
use posthaste::PublishError;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::connection::{Connection, NoReply};
use crate::lookup::{Lookup, STREAM_NAMES};
use crate::subject::{overlap, transformed};

/// Why the JetStream API gave no answer.
pub(crate) enum ApiError {
    /// The user may not publish to this subject.
    Forbidden(String),
    NoStream,
    /// The API is down or out of reach. Streams may still accept messages.
    Unavailable,
    Connection(PublishError),
}

#[derive(Deserialize)]
pub(crate) struct StreamInfo {
    pub(crate) config: StreamConfig,
    state: StreamState,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct StreamConfig {
    name: String,
    subjects: Vec<String>,
    retention: String,
    pub(crate) sealed: bool,
    pub(crate) no_ack: bool,
    subject_transform: Option<Transform>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Transform {
    src: String,
    dest: String,
}

#[derive(Deserialize)]
struct StreamState {
    consumer_count: usize,
}

#[derive(Deserialize)]
struct Names {
    streams: Option<Vec<String>>,
}

/// One page of a stream's consumers.
#[derive(Deserialize)]
struct Consumers {
    total: usize,
    consumers: Option<Vec<ConsumerInfo>>,
}

#[derive(Deserialize)]
struct ConsumerInfo {
    config: ConsumerConfig,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ConsumerConfig {
    filter_subject: Option<String>,
    filter_subjects: Vec<String>,
}

/// The messages that a stream keeps after it has acknowledged them.
pub(crate) enum Kept {
    All,
    /// Those that match a filter of one of its consumers.
    Matching(Vec<String>),
}

impl StreamConfig {
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn captures(&self, subject: &str) -> bool {
        self.subjects.iter().any(|pattern| overlap(pattern, subject))
    }
}

impl Kept {
    /// Whether a stream with these settings keeps any subject of a pattern.
    pub(crate) fn includes(&self, config: &StreamConfig, pattern: &str) -> bool {
        let Self::Matching(filters) = self else { return true };
        let stored = config.subject_transform.as_ref().and_then(|it| transformed(pattern, &it.src, &it.dest));
        filters.iter().any(|filter| overlap(filter, stored.as_deref().unwrap_or(pattern)))
    }
}

/// The JetStream API, through one connection.
#[derive(Clone, Copy)]
pub(crate) struct Api<'a> {
    pub(crate) connection: &'a Connection,
    pub(crate) lookup: &'a Lookup,
}

impl Api<'_> {
    /// The streams that capture any subject of a pattern.
    pub(crate) async fn names(self, pattern: &str) -> Result<Vec<String>, ApiError> {
        let names: Names = self.request(STREAM_NAMES, &json!({ "subject": pattern })).await?;
        Ok(names.streams.unwrap_or_default())
    }

    pub(crate) async fn info(self, name: &str) -> Result<StreamInfo, ApiError> {
        self.request(&format!("STREAM.INFO.{name}"), &json!({})).await
    }

    /// Sends requests only for a stream that has interest retention and consumers.
    pub(crate) async fn kept(self, info: &StreamInfo) -> Result<Kept, ApiError> {
        if info.config.retention != "interest" {
            return Ok(Kept::All);
        }

        let request = format!("CONSUMER.LIST.{}", info.config.name);
        let mut filters = Vec::new();
        let mut offset = 0;
        let mut total = info.state.consumer_count;
        while offset < total {
            let page: Consumers = self.request(&request, &json!({ "offset": offset })).await?;
            let consumers = page.consumers.unwrap_or_default();
            total = page.total;
            // A cluster counts the consumers that are offline, but does not report their filters.
            if consumers.is_empty() && offset < total {
                return Ok(Kept::All);
            }

            offset += consumers.len();
            for ConsumerInfo { config } in consumers {
                if config.filter_subject.is_none() && config.filter_subjects.is_empty() {
                    return Ok(Kept::All);
                }
                filters.extend(config.filter_subject.into_iter().chain(config.filter_subjects));
            }
        }
        Ok(Kept::Matching(filters))
    }

    async fn request<T: DeserializeOwned>(self, request: &str, body: &Value) -> Result<T, ApiError> {
        let subject = self.lookup.api_subject(request);
        match self.connection.request(&subject, Request::new().payload(body.to_string().into())).await {
            Ok(Response::Ok(reply)) => Ok(reply),
            Ok(Response::Err { error }) if error.error_code() == ErrorCode::STREAM_NOT_FOUND => {
                Err(ApiError::NoStream)
            }
            Ok(Response::Err { .. }) | Err(NoReply::NoResponders | NoReply::Foreign) => {
                Err(ApiError::Unavailable)
            }
            Err(NoReply::Forbidden) => Err(ApiError::Forbidden(subject)),
            Err(NoReply::Other(error)) => Err(ApiError::Connection(error)),
        }
    }
}
