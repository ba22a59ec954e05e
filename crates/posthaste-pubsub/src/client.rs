//! Authenticated requests to the REST API.

use std::sync::Arc;

use google_cloud_auth::credentials::{self, CacheableResource, Credentials};
use posthaste::PublishError;
use posthaste_connect::cloud::{IDLE_TIMEOUT, network_cause};
use posthaste_connect::install_default_provider;
use reqwest::header::{CONTENT_TYPE, HeaderMap};
use reqwest::{RequestBuilder, redirect, retry};

use crate::options::PubSubOptions;
use crate::response::Response;

const SCOPE: &str = "https://www.googleapis.com/auth/pubsub";
/// Far more than the ids of a full batch.
const MAX_BODY_BYTES: usize = 1024 * 1024;

pub(crate) struct Client {
    http: reqwest::Client,
    credentials: Option<Credentials>,
    topic_url: String,
}

impl Client {
    /// Reads the credentials and the TLS files again on every call. Needs a Tokio runtime.
    pub(crate) fn new(options: &PubSubOptions) -> Result<Self, String> {
        // Both reqwest and the credentials need one.
        install_default_provider();
        let builder = reqwest::Client::builder()
            .user_agent(concat!("posthaste/", env!("CARGO_PKG_VERSION")))
            .redirect(redirect::Policy::none())
            .retry(retry::never())
            .no_proxy()
            .pool_idle_timeout(IDLE_TIMEOUT);
        let builder = match &options.tls {
            Some(tls) => builder.tls_backend_preconfigured(Arc::unwrap_or_clone(tls.config())),
            None => builder.tls_certs_only([]),
        };
        let path = options.topic.replace('%', "%25").replace('+', "%2B");
        Ok(Self {
            http: builder.build().map_err(|error| format!("cannot create the HTTP client: {error}"))?,
            credentials: options.authenticate.then(load_credentials).transpose()?,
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
        let unreachable = |error: reqwest::Error| {
            let may_be_grpc = !error.is_connect() && self.topic_url.starts_with("http:");
            let hint =
                if may_be_grpc { "; an emulator must serve REST on this port, not only gRPC" } else { "" };
            PublishError::unavailable(format!("Pub/Sub is unreachable: {}{hint}", network_cause(&error)))
        };
        let mut response = request.headers(self.authorization().await?).send().await.map_err(unreachable)?;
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
        Err(PublishError::unavailable(format!("cannot get a Google access token: {cause}")))
    }
}

fn load_credentials() -> Result<Credentials, String> {
    credentials::Builder::default().with_scopes([SCOPE]).build().map_err(|error| {
        // The error is not quoted, because it can contain values from the file.
        let cause = if error.is_loading() {
            "is missing or unreadable"
        } else {
            "is malformed or of an unknown type"
        };
        format!("cannot load Google credentials: the file {cause}; check GOOGLE_APPLICATION_CREDENTIALS")
    })
}
