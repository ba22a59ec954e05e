//! Requests to the REST API.

use std::sync::Arc;

use posthaste::PublishError;
use posthaste_connect::addresses::AddressOrder;
use posthaste_connect::cloud::{IDLE_TIMEOUT, network_cause};
use posthaste_connect::{ProxyServer, Tls, TlsOptions, install_default_provider};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::header::CONTENT_TYPE;
use reqwest::{RequestBuilder, redirect, retry};

use crate::options::PubSubOptions;
use crate::response::Response;

/// The limit on a response, which is far more than the ids of a full batch need.
const MAX_BODY_BYTES: usize = 1024 * 1024;

pub(crate) struct Client {
    http: reqwest::Client,
    address_order: AddressOrder,
    proxy: Option<ProxyServer>,
    topic_url: String,
}

impl Client {
    /// Loads the TLS files again on every call.
    pub(crate) fn new(
        options: &PubSubOptions,
        proxy: Option<ProxyServer>,
        address_order: AddressOrder,
    ) -> Result<Self, String> {
        install_default_provider();
        let mut builder = reqwest::Client::builder()
            .user_agent(concat!("posthaste/", env!("CARGO_PKG_VERSION")))
            .redirect(redirect::Policy::none())
            .retry(retry::never())
            .no_proxy()
            .dns_resolver(Resolver(address_order.clone()))
            .pool_idle_timeout(IDLE_TIMEOUT);
        let mut tls = options.tls.clone();
        if let Some(proxy) = &proxy {
            let parsed = reqwest::Proxy::all(proxy.url().expose());
            builder = builder.proxy(parsed.map_err(|_| format!("invalid proxy address {proxy}"))?);
        }

        let url = options.url();
        let uses_tls = url.starts_with("https:") || proxy.as_ref().is_some_and(|proxy| proxy.uses_tls);
        if tls.is_none() && uses_tls {
            tls = Some(Tls::new(TlsOptions::default()).map_err(|error| error.to_string())?);
        }
        let builder = match tls {
            Some(tls) => builder.tls_backend_preconfigured(Arc::unwrap_or_clone(tls.config())),
            None => builder.tls_certs_only([]),
        };

        let path = options.topic.replace('%', "%25").replace('+', "%2B");
        Ok(Self {
            http: builder.build().map_err(|error| format!("cannot create the HTTP client: {error}"))?,
            address_order,
            proxy,
            topic_url: format!("{url}/v1/{path}"),
        })
    }

    pub(crate) fn publish(&self, body: String) -> RequestBuilder {
        self.http
            .post(format!("{}:publish", self.topic_url))
            .header(CONTENT_TYPE, "application/json")
            .body(body)
    }

    pub(crate) fn get_topic(&self) -> RequestBuilder {
        self.http.get(&self.topic_url)
    }

    pub(crate) async fn send(&self, request: RequestBuilder) -> Result<Response, PublishError> {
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

        let sent = self
            .address_order
            .request(request.send(), reqwest::Response::remote_addr, reqwest::Error::is_connect)
            .await;
        let mut response = sent.map_err(unreachable)?;
        // A proxy can answer a request itself only if it is not encrypted.
        if is_plain
            && let Some(proxy) = &self.proxy
            && let Some(cause) = proxy.describe_status(response.status().as_u16())
        {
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
}

/// Gives the client the addresses of a name, with those last that have been silent.
struct Resolver(AddressOrder);

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        let order = self.0.clone();
        Box::pin(async move { Ok(Box::new(order.resolve(name.as_str()).await?.into_iter()) as Addrs) })
    }
}
