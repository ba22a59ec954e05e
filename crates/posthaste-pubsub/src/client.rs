//! Authenticated requests to the REST API.

use std::sync::Arc;

use google_cloud_auth::credentials::{CacheableResource, Credentials};
use posthaste::PublishError;
use posthaste_connect::cloud::{IDLE_TIMEOUT, network_cause};
use posthaste_connect::{ProxyServer, Tls, TlsOptions, install_default_provider};
use reqwest::header::{CONTENT_TYPE, HeaderMap};
use reqwest::{RequestBuilder, redirect, retry};

use crate::credentials;
use crate::options::PubSubOptions;
use crate::response::Response;

/// Far more than the ids of a full batch.
const MAX_BODY_BYTES: usize = 1024 * 1024;

pub(crate) struct Client {
    http: reqwest::Client,
    credentials: Option<Credentials>,
    proxy: Option<ProxyServer>,
    topic_url: String,
}

impl Client {
    /// Loads the credentials and the TLS files again on every call. Needs a Tokio runtime.
    pub(crate) fn new(options: &PubSubOptions, proxy: Option<ProxyServer>) -> Result<Self, String> {
        // Both reqwest and the credentials need one.
        install_default_provider();
        let mut builder = reqwest::Client::builder()
            .user_agent(concat!("posthaste/", env!("CARGO_PKG_VERSION")))
            .redirect(redirect::Policy::none())
            .retry(retry::never())
            .no_proxy()
            .pool_idle_timeout(IDLE_TIMEOUT);
        let mut tls = options.tls.clone();
        if let Some(proxy) = &proxy {
            let parsed = reqwest::Proxy::all(proxy.url().expose());
            builder = builder.proxy(parsed.map_err(|_| format!("invalid proxy address {proxy}"))?);
            if proxy.uses_tls && tls.is_none() {
                tls = Some(Tls::new(TlsOptions::default()).map_err(|error| error.to_string())?);
            }
        }
        let builder = match tls {
            Some(tls) => builder.tls_backend_preconfigured(Arc::unwrap_or_clone(tls.config())),
            None => builder.tls_certs_only([]),
        };
        let path = options.topic.replace('%', "%25").replace('+', "%2B");
        Ok(Self {
            http: builder.build().map_err(|error| format!("cannot create the HTTP client: {error}"))?,
            credentials: options
                .authenticate
                .then(|| credentials::load(options.credentials.as_ref()))
                .transpose()?,
            proxy,
            topic_url: format!("{}/v1/{path}", options.endpoint),
        })
    }

    pub(crate) async fn publish(&self, body: String) -> Result<Response, PublishError> {
        let request = self.http.post(format!("{}:publish", self.topic_url));
        self.send(request.header(CONTENT_TYPE, "application/json").body(body)).await
    }

    pub(crate) async fn get_topic(&self) -> Result<Response, PublishError> {
        self.send(self.http.get(&self.topic_url)).await
    }

    async fn send(&self, request: RequestBuilder) -> Result<Response, PublishError> {
        let is_plain = self.topic_url.starts_with("http:");
        let outage = |cause: String| PublishError::unavailable(format!("Pub/Sub is unreachable: {cause}"));
        let unreachable = |error: reqwest::Error| {
            outage(match &self.proxy {
                Some(proxy) => proxy.describe_error(&error),
                None if is_plain && !error.is_connect() => {
                    format!(
                        "{}; an emulator must serve REST on this port, not only gRPC",
                        network_cause(&error)
                    )
                }
                None => network_cause(&error),
            })
        };
        let mut response = request.headers(self.authorization().await?).send().await.map_err(unreachable)?;
        let forwarder = self.proxy.as_ref().filter(|_| is_plain);
        if let Some(cause) = forwarder.and_then(|proxy| proxy.describe_status(response.status().as_u16())) {
            return Err(outage(cause));
        }
        let mut body = Vec::new();
        while body.len() <= MAX_BODY_BYTES
            && let Some(chunk) = response.chunk().await.map_err(unreachable)?
        {
            body.extend_from_slice(&chunk);
        }
        Ok(Response {
            status: response.status().as_u16(),
            body: serde_json::from_slice(&body).unwrap_or_default(),
        })
    }

    async fn authorization(&self) -> Result<HeaderMap, PublishError> {
        let Some(credentials) = &self.credentials else { return Ok(HeaderMap::new()) };
        #[expect(
            clippy::default_trait_access,
            reason = "the type belongs to a crate that is not a direct dependency"
        )]
        let cause = match credentials.headers(Default::default()).await {
            Ok(CacheableResource::New { data, .. }) => return Ok(data),
            Err(error) if error.is_transient() => {
                "there are no application default credentials and no metadata server, or the token service is unavailable"
            }
            // The error is not quoted, because it contains the token service's response.
            _ => "the application default credentials are missing, invalid, expired or revoked",
        };
        let hint = if self.proxy.is_some() {
            "; token requests follow HTTPS_PROXY, not the proxy setting"
        } else {
            ""
        };
        Err(PublishError::unavailable(format!("cannot get a Google access token: {cause}{hint}")))
    }
}
