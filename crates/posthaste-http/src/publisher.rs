//! The publisher.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use posthaste::{
    BatchOutcome, Batching, Clock, Error, MAX_DELAY, PublishError, Publisher, Record, SystemClock,
    async_trait,
};
use posthaste_connect::{Tls, TlsOptions, install_default_provider, invalid};
use reqwest::header::HeaderMap;
use reqwest::{Body, Client, Response, StatusCode, Url, redirect, retry};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use crate::batch::{self, Batch, Batcher};
use crate::failure;
use crate::headers::Headers;
use crate::options::HttpOptions;
use crate::target::Target;

/// A response body is read, within these limits, only so that its connection can be reused.
const MAX_BODY_BYTES: usize = 64 * 1024;
const BODY_TIMEOUT: Duration = Duration::from_millis(250);
/// Many servers close an idle connection after 5 s, which would race with the next request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);
/// Busy connections would otherwise stay on an address that the host name no longer has.
const MAX_POOL_AGE: Duration = Duration::from_mins(1);
const MAX_POOL_AGE_AFTER_ERROR: Duration = Duration::from_secs(1);
/// Longer, because one failing path must not keep the others reconnecting.
const MAX_POOL_AGE_AFTER_STATUS: Duration = Duration::from_secs(5);

/// Posts each record's payload, or [batches](HttpOptions::batch_size) of records, to a URL.
/// A record counts as published on a 2xx response.
///
/// Each URL is a [target](Publisher::target) that can fail alone. `docs/webhooks.md` lists the failure classes. Redirects
/// are not followed. Clones share one pool of HTTP/1.1 connections.
///
/// # Cancel safety
/// A publish may be dropped at any time. The receiver may still process it; a repeat has the same message id.
#[derive(Clone)]
pub struct HttpPublisher(Arc<Inner>);

struct Inner {
    options: HttpOptions,
    target: Target,
    headers: Headers,
    batcher: Option<Batcher>,
    tls: Option<Tls>,
    /// The client, and when it was created.
    client: Mutex<(Client, Instant)>,
}

impl HttpPublisher {
    /// Creates a publisher without connecting.
    ///
    /// # Errors
    /// [`InvalidInput`](posthaste::ErrorKind::InvalidInput) if an option is invalid or a TLS file is unreadable.
    pub fn new(mut options: HttpOptions) -> Result<Self, Error> {
        let mut target = Target::parse(options.url.expose())?;
        check_limits(&options)?;
        if let Some(credentials) = target.authorization.take() {
            options.headers.insert(0, ("authorization".to_owned(), credentials));
        }
        // With placeholders, only one of many URLs is gone.
        if target.is_fixed() {
            options.unavailable_statuses.push(StatusCode::GONE.as_u16());
        }
        let tls = match target.url.scheme() {
            "https" => Some(Tls::new(options.tls.clone())?),
            _ if options.tls == TlsOptions::default() => None,
            _ => return Err(invalid("ca_file, cert_file and key_file need an https:// URL")),
        };
        let client = Mutex::new((build_client(&options, tls.as_ref())?, Instant::now()));
        let (headers, batcher) = (Headers::new(&options)?, Batcher::new(&options)?);
        Ok(Self(Arc::new(Inner { options, target, headers, batcher, tls, client })))
    }

    /// Checks that the server accepts a connection and a TLS handshake. Sends no request.
    ///
    /// # Errors
    /// The reason why the endpoint is unavailable.
    pub async fn connected(&self) -> Result<(), PublishError> {
        let Inner { options, target, tls, .. } = &*self.0;
        let host = target.url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let connect = async {
            let stream =
                TcpStream::connect((host, target.url.port_or_known_default().unwrap_or_default())).await?;
            match tls {
                Some(tls) => tls.connector().connect(tls.server_name(host)?, stream).await.map(drop),
                None => Ok(()),
            }
        };
        let limit = options.connect_timeout.unwrap_or(MAX_DELAY).min(options.publish_timeout);
        timeout(limit, connect)
            .await
            .map_err(|_| failure::connect_timed_out())?
            .map_err(failure::of_transport)
    }

    /// Returns the client, after replacing it if it is older than `max_age`. A new client resolves the host name, reads
    /// the TLS files and connects again. Requests in flight finish on the old one.
    fn client(&self, max_age: Duration) -> Client {
        let mut current = self.0.client.lock().unwrap_or_else(PoisonError::into_inner);
        if current.1.elapsed() >= max_age
            && let Ok(client) = build_client(&self.0.options, self.0.tls.as_ref())
        {
            *current = (client, Instant::now());
        }
        current.0.clone()
    }

    async fn post_payload(&self, record: Arc<Record>) -> Result<(), PublishError> {
        let Inner { options, target, headers, .. } = &*self.0;
        let record = &*options.default_content_type.apply(record);
        options.check_size(record)?;
        let (url, headers) = (target.url_for(record)?, headers.for_record(record, SystemClock.now())?);
        let response = self.post(url, headers, record.payload.clone().unwrap_or_default().into()).await?;
        self.check(response).await
    }

    /// Posts as many of the first records as one request can hold.
    async fn post_batch(&self, batcher: &Batcher, records: &[Arc<Record>]) -> BatchOutcome {
        let Inner { options, target, headers, .. } = &*self.0;
        let Some((first, rest)) = records.split_first() else { return BatchOutcome::Accepted };
        let Batch { url, body, messages, invalid } = match batcher.fill(first, rest, options, target) {
            Ok(batch) => batch,
            Err(error) => return BatchOutcome::prefix(0, Some(error)),
        };
        let (sent, bytes) = (messages.len(), body.len());
        let post = async {
            let headers = headers.for_batch(&batch::id(&messages), body.as_bytes(), SystemClock.now())?;
            let response = self.post(url, headers, body.into()).await?;
            if response.status() == StatusCode::PAYLOAD_TOO_LARGE {
                batcher.limit.refused(messages, bytes, Instant::now());
            }
            self.check(response).await
        };
        match post.await {
            Ok(()) if sent == records.len() => BatchOutcome::Accepted,
            Ok(()) => BatchOutcome::prefix(sent, invalid),
            Err(error) if sent == 1 => BatchOutcome::prefix(0, Some(error)),
            Err(error) => BatchOutcome::Failed(error),
        }
    }

    async fn post(&self, url: Url, headers: HeaderMap, body: Body) -> Result<Response, PublishError> {
        let response = self.client(MAX_POOL_AGE).post(url).headers(headers).body(body).send().await;
        response.map_err(failure::of_request).inspect_err(|_| drop(self.client(MAX_POOL_AGE_AFTER_ERROR)))
    }

    async fn check(&self, response: Response) -> Result<(), PublishError> {
        let result =
            failure::check_status(&response, &self.0.options.unavailable_statuses, SystemClock.now());
        if result.as_ref().is_err_and(|error| error.scope().is_some()) {
            self.client(MAX_POOL_AGE_AFTER_STATUS);
        }
        // The status has decided. A slow or broken body only costs the connection.
        let _ = timeout(BODY_TIMEOUT, discard_body(response)).await;
        result
    }
}

#[async_trait]
impl Publisher for HttpPublisher {
    async fn publish(&self, record: Arc<Record>) -> Result<(), PublishError> {
        match &self.0.batcher {
            Some(batcher) => self.post_batch(batcher, &[record]).await.into_first(),
            None => self.post_payload(record).await,
        }
    }

    fn batching(&self) -> Option<Batching> {
        self.0.batcher.as_ref().map(|batcher| batcher.batching).filter(|batching| batching.max_records > 1)
    }

    async fn publish_batch(&self, records: &[Arc<Record>]) -> BatchOutcome {
        if let Some(batcher) = &self.0.batcher {
            return self.post_batch(batcher, records).await;
        }
        for (accepted, record) in records.iter().enumerate() {
            if let Err(error) = self.post_payload(record.clone()).await {
                return BatchOutcome::prefix(accepted, Some(error));
            }
        }
        BatchOutcome::Accepted
    }

    fn target(&self, record: &Record) -> Option<String> {
        self.0.target.name_for(record)
    }

    fn latency_limit(&self) -> Option<Duration> {
        Some(self.0.options.publish_timeout)
    }

    async fn probe(&self) -> Result<(), PublishError> {
        self.connected().await
    }

    fn timeout_error(&self) -> PublishError {
        failure::timed_out()
    }
}

impl fmt::Debug for HttpPublisher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpPublisher").field("host", &self.0.target.url.authority()).finish_non_exhaustive()
    }
}

fn check_limits(options: &HttpOptions) -> Result<(), Error> {
    let mut timeouts = options.connect_timeout.into_iter().chain([options.publish_timeout]);
    Err(invalid(if timeouts.any(|timeout| timeout.is_zero() || timeout > MAX_DELAY) {
        "connect_timeout and publish_timeout must be positive and at most ten years"
    } else if options.max_message_bytes == 0 {
        "max_message_bytes must be at least 1"
    } else if options.unavailable_statuses.iter().any(|status| !(300..600).contains(status)) {
        "unavailable_statuses must be from 300 to 599"
    } else if options.tls.server_name.is_some() {
        "webhooks do not support a TLS server name other than the URL's host"
    } else {
        return Ok(());
    }))
}

fn build_client(options: &HttpOptions, tls: Option<&Tls>) -> Result<Client, Error> {
    let builder = Client::builder()
        .user_agent(concat!("posthaste/", env!("CARGO_PKG_VERSION")))
        .redirect(redirect::Policy::none())
        .retry(retry::never())
        .no_proxy()
        .pool_idle_timeout(IDLE_TIMEOUT)
        .connect_timeout(options.connect_timeout.unwrap_or(options.publish_timeout))
        .timeout(options.publish_timeout);
    let builder = if let Some(tls) = tls {
        builder.tls_backend_preconfigured(Arc::unwrap_or_clone(tls.config()))
    } else {
        // reqwest always sets up TLS. Plain HTTP must work on a system without root certificates.
        install_default_provider();
        builder.tls_certs_only([])
    };
    builder.build().map_err(|error| invalid("cannot create the HTTP client").with_source(error))
}

async fn discard_body(mut response: Response) {
    let mut bytes = 0;
    while bytes <= MAX_BODY_BYTES
        && let Ok(Some(chunk)) = response.chunk().await
    {
        bytes += chunk.len();
    }
}
