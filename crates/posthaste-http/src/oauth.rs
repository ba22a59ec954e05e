//! The client credentials grant of OAuth 2 (RFC 6749, section 4.4).

mod endpoint;
mod options;

use std::sync::Arc;

use posthaste::{FailureCause, PublishError};
use posthaste_connect::Secret;
use posthaste_connect::credentials::Cache;
use reqwest::RequestBuilder;
use reqwest::header::{AUTHORIZATION, HeaderMap};

pub use self::endpoint::TokenEndpoint;
pub use self::options::OAuthOptions;

/// The token that all requests of a publisher share.
pub(crate) struct Tokens {
    pub(crate) cache: Cache<Secret>,
    endpoint: Arc<TokenEndpoint>,
}

impl Tokens {
    pub(crate) fn new(endpoint: TokenEndpoint) -> Self {
        let endpoint = Arc::new(endpoint);
        let source = endpoint.clone();
        Self { cache: Cache::new(move || Box::pin(source.clone().request())), endpoint }
    }

    /// The error for a publish that timed out, if publishes are waiting for a token.
    pub(crate) fn timeout_error(&self) -> Option<PublishError> {
        self.cache
            .is_waiting()
            .then(|| PublishError::unavailable(self.endpoint.timed_out()).with_cause(FailureCause::Timeout))
    }
}

/// Adds a token to a request.
pub(crate) fn authorize(request: RequestBuilder, token: &Secret) -> RequestBuilder {
    let value = endpoint::authorization("Bearer", token.expose());
    // Unlike `header`, `headers` replaces a message's own `Authorization`.
    request.headers(value.map(|value| (AUTHORIZATION, value)).into_iter().collect::<HeaderMap>())
}
