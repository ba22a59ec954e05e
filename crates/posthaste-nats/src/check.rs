//! Finds the streams whose settings keep messages from reaching a consumer.

use async_nats::Request;
use async_nats::jetstream::response::Response;
use posthaste::Finding;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::connection::{Connection, NoReply};
use crate::lookup::{Lookup, STREAM_NAMES};
use crate::subject::overlap;

const CHECK: &str = "destination";

#[derive(Deserialize)]
struct Names {
    streams: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct StreamInfo {
    config: StreamConfig,
    state: StreamState,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct StreamConfig {
    retention: String,
    sealed: bool,
    no_ack: bool,
    subject_transform: Option<Value>,
}

#[derive(Deserialize)]
struct StreamState {
    consumer_count: usize,
}

/// The first page of a stream's consumers.
#[derive(Deserialize)]
struct Consumers {
    total: usize,
    consumers: Vec<ConsumerInfo>,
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

impl ConsumerConfig {
    fn may_receive(&self, pattern: &str) -> bool {
        let mut filters = self.filter_subject.iter().chain(&self.filter_subjects).peekable();
        filters.peek().is_none() || filters.any(|filter| overlap(filter, pattern))
    }
}

/// A check of the streams that capture any subject of a pattern.
pub(crate) struct StreamCheck<'a> {
    pub(crate) connection: &'a Connection,
    pub(crate) lookup: &'a Lookup,
    pub(crate) pattern: &'a str,
}

impl StreamCheck<'_> {
    /// A stream that cannot be listed has no finding, because the lookup reports that.
    pub(crate) async fn findings(&self) -> Vec<Finding> {
        let names = self.request::<Names>(STREAM_NAMES, &json!({ "subject": self.pattern })).await;

        let mut findings = Vec::new();
        for name in names.ok().and_then(|names| names.streams).unwrap_or_default() {
            let request = format!("STREAM.INFO.{name}");
            match self.request(&request, &json!({})).await {
                Ok(info) => findings.extend(self.judge(&name, &info).await),
                Err(NoReply::Forbidden) => {
                    let message = format!("cannot verify that stream {name:?} keeps the messages");
                    let subject = self.lookup.api_subject(&request);
                    let fix =
                        format!("allow the user to publish to {subject}; publishing does not need that");
                    findings.push(Finding::info(CHECK, message, fix));
                    break;
                }
                Err(_) => {}
            }
        }
        findings
    }

    async fn judge(&self, name: &str, info: &StreamInfo) -> Option<Finding> {
        let (problem, fix) = if info.config.sealed {
            ("is sealed, so it accepts no message".to_owned(), "publish to another stream")
        } else if info.config.no_ack {
            ("has no_ack, so it confirms no message".to_owned(), "enable acknowledgements for the stream")
        } else if info.config.retention == "interest" && !self.may_have_consumer(name, info).await {
            let problem = format!(
                "has interest retention and no consumer for {:?}, so it confirms those messages and drops them",
                self.pattern
            );
            (problem, "create a durable consumer before you start the relay")
        } else {
            return None;
        };
        Some(Finding::warning(CHECK, format!("stream {name:?} {problem}"), fix))
    }

    async fn may_have_consumer(&self, name: &str, info: &StreamInfo) -> bool {
        if info.state.consumer_count == 0 {
            return false;
        }
        // Filters then apply to other subjects than ours.
        if info.config.subject_transform.is_some() {
            return true;
        }

        let Ok(page) = self.request::<Consumers>(&format!("CONSUMER.LIST.{name}"), &json!({})).await else {
            return true;
        };
        page.total > page.consumers.len()
            || page.consumers.iter().any(|it| it.config.may_receive(self.pattern))
    }

    async fn request<T: DeserializeOwned>(&self, request: &str, body: &Value) -> Result<T, NoReply> {
        let subject = self.lookup.api_subject(request);
        match self.connection.request(&subject, Request::new().payload(body.to_string().into())).await? {
            Response::Ok(reply) => Ok(reply),
            Response::Err { .. } => Err(NoReply::Foreign),
        }
    }
}
