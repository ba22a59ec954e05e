//! Finds out whether a stream captures a subject.
//!
//! Messages cross leaf node connections, but `$JS.API` reaches only the server's own JetStream domain. Its answer "no
//! such stream" is therefore final only on a server without leaf node connections in either direction.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_nats::Request;
use async_nats::jetstream::ErrorCode;
use async_nats::jetstream::response::Response;
use posthaste::{FailureScope, PublishError};
use serde::Deserialize;
use tokio::time::timeout;

use crate::NatsOptions;
use crate::connection::{Connection, NoReply};

pub(crate) const STREAM_NAMES: &str = "STREAM.NAMES";
/// Every account may ask this about itself, unless the user's permissions forbid it.
const ACCOUNT_STATISTICS: &str = "$SYS.REQ.ACCOUNT.PING.STATZ";

pub(crate) enum Stream {
    Found,
    Missing,
    /// No reachable server has the stream. It may be behind a leaf node connection that is down.
    Disconnected,
    /// The lookup cannot reach every server that a message can.
    Unknown(Blocker),
}

#[derive(Clone, Copy)]
pub(crate) enum Blocker {
    Permission,
    LeafNode,
}

pub(crate) struct Lookup {
    domain: Option<String>,
    /// The prefix of the JetStream API's subjects.
    api: String,
    statistics_timeout: Duration,
    /// Whether the server was ever seen to be part of a leaf node topology.
    has_seen_leaf_nodes: AtomicBool,
}

impl Lookup {
    pub(crate) fn new(options: &NatsOptions) -> Self {
        let api = match &options.domain {
            Some(domain) => format!("$JS.{domain}.API"),
            None => "$JS.API".to_owned(),
        };
        Self {
            domain: options.domain.clone(),
            api,
            statistics_timeout: options.publish_timeout / 4,
            has_seen_leaf_nodes: AtomicBool::new(false),
        }
    }

    /// The subject of a request to the JetStream API.
    pub(crate) fn api_subject(&self, request: &str) -> String {
        format!("{}.{request}", self.api)
    }

    /// Notes the domain of an acknowledgement. Only leaf node topologies have domains.
    pub(crate) fn acknowledged_by(&self, domain: &str) {
        if !domain.is_empty() {
            self.has_seen_leaf_nodes.store(true, Ordering::Relaxed);
        }
    }

    /// What keeps the lookup from finding a stream, and what to do about it.
    pub(crate) fn explain(&self, blocker: Blocker) -> (&'static str, String) {
        match blocker {
            Blocker::Permission => (
                "the user may not list streams",
                format!("allow it to publish to {}", self.api_subject(STREAM_NAMES)),
            ),
            Blocker::LeafNode => (
                "the stream may be behind a leaf node connection",
                "set domain to the stream's JetStream domain, if it has one".into(),
            ),
        }
    }

    /// Looks up the stream that captures a subject. An error means that JetStream is unavailable.
    pub(crate) async fn stream(
        &self,
        connection: &Connection,
        subject: &str,
    ) -> Result<Stream, PublishError> {
        #[derive(Deserialize)]
        struct Names {
            total: u64,
        }
        const DISABLED: [ErrorCode; 2] =
            [ErrorCode::JETSTREAM_NOT_ENABLED, ErrorCode::JETSTREAM_NOT_ENABLED_FOR_ACCOUNT];

        let query = Request::new().payload(serde_json::json!({ "subject": subject }).to_string().into());
        let local = match connection.request(&self.api_subject(STREAM_NAMES), query).await {
            Ok(Response::Ok(Names { total: 0 })) => Ok(Stream::Missing),
            Ok(Response::Ok(_)) => return Ok(Stream::Found),
            Ok(Response::Err { error }) => {
                let unavailable = outage(format!("JetStream is unavailable: {error}"));
                if !DISABLED.contains(&error.error_code()) {
                    return Err(unavailable);
                }
                Err(unavailable)
            }
            Err(NoReply::NoResponders | NoReply::Foreign) => Err(outage(match &self.domain {
                Some(domain) => format!(
                    "JetStream domain {domain:?} is not responding: its leaf node connection is down, or the name is wrong"
                ),
                None => {
                    "JetStream is not running on the NATS server, or its leaf node connection is down".into()
                }
            })),
            Err(NoReply::Forbidden) => return Ok(Stream::Unknown(Blocker::Permission)),
            Err(NoReply::Other(error)) => return Err(error),
        };
        if self.domain.is_some() {
            return local;
        }

        let may_be_leaf =
            local.is_err() || connection.has_domain() || self.has_seen_leaf_nodes.load(Ordering::Relaxed);
        match self.has_leaf_connections(connection).await? {
            Some(true) => {
                self.has_seen_leaf_nodes.store(true, Ordering::Relaxed);
                Ok(Stream::Unknown(Blocker::LeafNode))
            }
            None if may_be_leaf => Ok(Stream::Unknown(Blocker::LeafNode)),
            Some(false) if may_be_leaf => local.map(|_| Stream::Disconnected),
            _ => local,
        }
    }

    /// Whether the account has a leaf node connection on this server, in either direction. `None` if that is not reported.
    async fn has_leaf_connections(&self, connection: &Connection) -> Result<Option<bool>, PublishError> {
        let request = connection.request::<serde_json::Value>(ACCOUNT_STATISTICS, Request::new());
        match timeout(self.statistics_timeout, request).await {
            Ok(Ok(reply)) => {
                Ok(reply["data"]["account_statz"][0]["leafnodes"].as_u64().map(|count| count > 0))
            }
            Ok(Err(NoReply::Other(error))) => Err(error),
            _ => Ok(None),
        }
    }
}

/// An outage of this target only. Streams in another domain, or with a leader of their own, may still work.
fn outage(reason: String) -> PublishError {
    PublishError::unavailable(reason).with_scope(FailureScope::Target)
}
