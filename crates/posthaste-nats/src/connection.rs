//! A client whose requests end as soon as no reply can come.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_nats::connection::State;
use async_nats::{Client, ConnectErrorKind, Event, Request, RequestErrorKind, ServerError};
use posthaste::PublishError;
use serde::de::DeserializeOwned;
use tokio::sync::broadcast::{self, Receiver, error::RecvError};
use tokio::time::{Instant, timeout};

use crate::NatsOptions;

/// The client reconnects by itself, also to servers that it has discovered. Without a limit it would continue after it
/// is dropped, and never read renewed credentials.
const EXTRA_RECONNECTS: usize = 9;
const MAX_AGE_AFTER_FAILURE: Duration = Duration::from_secs(30);

pub(crate) struct Connection {
    client: Client,
    /// Closed once the client has stopped reconnecting.
    events: Receiver<Event>,
    opened: Instant,
    is_discarded: AtomicBool,
}

/// Why a request did not get the expected reply.
pub(crate) enum NoReply {
    NoResponders,
    /// The reply has another form, so it comes from an ordinary subscriber.
    Foreign,
    Forbidden,
    Other(PublishError),
}

impl Connection {
    /// Connects within one publish. A short limit per address gets past silent nodes, but also skips slow ones. So a
    /// search that does not end at once is joined by a second one, with the full limit.
    pub(crate) async fn open(options: &NatsOptions) -> Result<Self, String> {
        let short_limit = options.connect_limit(options.most_addresses().await);
        let full_limit = options.connect_limit(1);
        let mut short_search = Box::pin(Self::search(options, short_limit));
        if short_limit >= full_limit {
            return short_search.await;
        }
        if let Ok(result) = timeout(short_limit / 8, &mut short_search).await {
            return result;
        }

        let mut full_search = Box::pin(Self::search(options, full_limit));
        let (result, other) = tokio::select! {
            biased;
            result = &mut short_search => (result, full_search),
            result = &mut full_search => (result, short_search),
        };
        if result.is_ok() { result } else { other.await }
    }

    /// Lets the client try each address for `connect_limit`.
    async fn search(options: &NatsOptions, connect_limit: Duration) -> Result<Self, String> {
        let (sender, events) = broadcast::channel(256);
        let half_timeout = options.publish_timeout / 2;
        let mut connect = options
            .credentials
            .connect_options()
            .map_err(|error| error.to_string())?
            .name("posthaste")
            .custom_inbox_prefix(&options.inbox_prefix)
            .connection_timeout(connect_limit)
            .ping_interval(half_timeout.max(Duration::from_secs(1)))
            .request_timeout(None)
            .max_reconnects(options.hosts.len() + EXTRA_RECONNECTS)
            .event_callback(move |event| {
                // An error means that the connection was dropped.
                let _ = sender.send(event);
                async {}
            });
        match &options.tls {
            Some(tls) => connect = connect.require_tls(true).tls_client_config((*tls.config()).clone()),
            // The client builds a TLS configuration of its own if the server requires one.
            None => posthaste_connect::install_default_provider(),
        }
        if let Some(name) = options.tls.as_ref().and_then(|tls| tls.options().server_name.as_deref()) {
            connect = connect.tls_server_name(name);
        }
        if options.tls_first {
            connect = connect.tls_first();
        }
        match connect.connect(options.servers()).await {
            Ok(client) => {
                Ok(Self { client, events, opened: Instant::now(), is_discarded: AtomicBool::new(false) })
            }
            Err(error) => {
                // Such a server waits for the handshake, and the client for the server's greeting.
                let may_need_tls_first =
                    error.kind() == ConnectErrorKind::TimedOut && options.tls.is_some() && !options.tls_first;
                let hint = if may_need_tls_first {
                    "; set tls_first if the server has handshake_first"
                } else if options.tls_first && error.to_string().contains("corrupt message") {
                    "; tls_first needs a server with handshake_first"
                } else {
                    ""
                };
                // The client's advice names its own method.
                let cause = error.to_string().replace("tls_server_name()", "server_name_indication");
                Err(format!("cannot connect to NATS at {}: {cause}{hint}", options.servers().join(",")))
            }
        }
    }

    pub(crate) fn is_usable(&self) -> bool {
        !self.events.is_closed() && !self.is_discarded.load(Ordering::Relaxed)
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.client.connection_state() == State::Connected
    }

    /// Makes later publishes connect again, unless this connection is new. Another server may be able to reach the stream.
    pub(crate) fn discard_if_old(&self) {
        if self.opened.elapsed() >= MAX_AGE_AFTER_FAILURE {
            self.is_discarded.store(true, Ordering::Relaxed);
        }
    }

    pub(crate) async fn request<T: DeserializeOwned>(
        &self,
        subject: &str,
        request: Request,
    ) -> Result<T, NoReply> {
        let events = self.events.resubscribe();
        let reply = tokio::select! {
            biased;
            reply = self.client.send_request(subject.to_owned(), request) => reply,
            cause = self.interruption(events, subject) => return Err(cause),
        };
        let reply = reply.map_err(|error| match error.kind() {
            RequestErrorKind::NoResponders => NoReply::NoResponders,
            RequestErrorKind::MaxPayloadExceeded => NoReply::Other(PublishError::rejected(format!(
                "message too large: the server's max_payload is {} bytes, including headers",
                self.client.max_payload()
            ))),
            _ => disconnected(),
        })?;
        serde_json::from_slice(&reply.payload).map_err(|_| NoReply::Foreign)
    }

    /// Whether the server belongs to a named JetStream domain.
    pub(crate) fn has_domain(&self) -> bool {
        self.client.server_info().domain.is_some_and(|domain| !domain.is_empty())
    }

    /// Waits for an event that rules out a reply. The client does not relate these to requests.
    async fn interruption(&self, mut events: Receiver<Event>, subject: &str) -> NoReply {
        loop {
            match events.recv().await {
                Ok(Event::Disconnected) | Err(RecvError::Closed) => return disconnected(),
                Ok(Event::ServerError(ServerError::Other(text))) => {
                    if text.contains(&format!("Violation for Publish to {subject:?}")) {
                        return NoReply::Forbidden;
                    }
                    if text.contains("Violation for Subscription") {
                        // The client subscribes only once for each connection, so only a new connection can try again.
                        self.is_discarded.store(true, Ordering::Relaxed);
                        return unavailable(
                            "no permission to subscribe to NATS replies; check inbox_prefix".into(),
                        );
                    }
                }
                Ok(_) | Err(RecvError::Lagged(_)) => {}
            }
        }
    }
}

fn disconnected() -> NoReply {
    unavailable("the connection to NATS was lost".into())
}

fn unavailable(reason: String) -> NoReply {
    NoReply::Other(PublishError::unavailable(reason))
}
