//! Loads the SDK's configuration and credentials.

use std::fmt;
use std::sync::Arc;

use aws_config::identity::IdentityCache;
use aws_config::retry::RetryConfig;
use aws_config::timeout::TimeoutConfig;
use aws_config::{BehaviorVersion, Region, SdkConfig};
use aws_credential_types::Credentials;
use aws_credential_types::provider::error::CredentialsError;
use aws_credential_types::provider::{ProvideCredentials, SharedCredentialsProvider, future};
use posthaste::{Clock, SystemClock};
use posthaste_connect::Proxy;
use posthaste_connect::addresses::AddressOrder;
use posthaste_connect::cloud::credentials_timeout;
use posthaste_connect::credentials::{Cache, Grant};

use crate::http::{self, ProxyFailure};
use crate::options::AwsOptions;

/// The result of one run of the SDK's chains. The region is kept too, because it can have the same source.
pub(crate) struct Loaded {
    config: SdkConfig,
    credentials: Credentials,
}

/// The only cache of the credentials. The SDK's own would load them within a publish, and lose them with its client.
#[derive(Clone)]
pub(crate) struct Chain(pub(crate) Arc<Cache<Loaded>>);

impl Chain {
    pub(crate) fn new(options: AwsOptions, proxy: Proxy) -> Self {
        let order = AddressOrder::default();
        Self(Arc::new(Cache::new(move || {
            let options = options.clone();
            let proxy = proxy.clone();
            let order = order.clone();
            Box::pin(async move {
                let limit = credentials_timeout(options.publish_timeout);
                let loaded = tokio::time::timeout(limit, load(&options, &proxy, &order)).await;
                Ok(loaded.map_err(|_| describe(&CredentialsError::provider_timed_out(limit)))??)
            })
        })))
    }

    /// The configuration of a client with new connections.
    pub(crate) fn client_config(
        &self,
        loaded: &Loaded,
        options: &AwsOptions,
        proxy: &Proxy,
        order: &AddressOrder,
    ) -> Result<SdkConfig, String> {
        let builder =
            loaded.config.to_builder().http_client(http::client(proxy, order, options.publish_timeout)?);
        Ok(builder
            .identity_cache(IdentityCache::no_cache())
            .credentials_provider(SharedCredentialsProvider::new(self.clone()))
            .build())
    }
}

impl ProvideCredentials for Chain {
    fn provide_credentials<'a>(&'a self) -> future::ProvideCredentials<'a>
    where
        Self: 'a,
    {
        future::ProvideCredentials::new(async {
            Ok(self.0.get().await.map_err(CredentialsError::provider_error)?.credentials.clone())
        })
    }
}

impl fmt::Debug for Chain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Chain").finish_non_exhaustive()
    }
}

async fn load(options: &AwsOptions, proxy: &Proxy, order: &AddressOrder) -> Result<Grant<Loaded>, String> {
    let mut loader = aws_config::defaults(BehaviorVersion::latest())
        .http_client(http::client(proxy, order, options.publish_timeout)?)
        .profile_files(options.profile_files.clone())
        .retry_config(RetryConfig::disabled())
        .timeout_config(TimeoutConfig::builder().connect_timeout(options.publish_timeout).build());
    if let Some(region) = options.known_region() {
        loader = loader.region(Region::new(region));
    }
    if let Some(endpoint) = &options.resource.endpoint {
        loader = loader.endpoint_url(endpoint);
    }
    if let Some((id, secret)) = &options.access_key {
        loader = loader.credentials_provider(Credentials::new(id, secret.expose(), None, None, "settings"));
    }
    let config = Box::pin(loader.load()).await;
    if config.region().is_none_or(|region| region.as_ref().is_empty()) {
        return Err("no AWS region is configured; set region or AWS_REGION".to_owned());
    }
    let provider =
        config.credentials_provider().ok_or("cannot load AWS credentials: there is no provider")?;
    let credentials = provider.provide_credentials().await.map_err(|error| describe(&error))?;
    // Credentials that seem to have expired already are still tried, because the local clock may be wrong.
    let lifetime = credentials.expiry().and_then(|expiry| expiry.duration_since(SystemClock.now()).ok());
    Ok(Grant::new(Loaded { config, credentials }, lifetime))
}

/// The error's source is left out, because it can quote a credentials file or the output of a `credential_process`.
fn describe(error: &CredentialsError) -> String {
    let cause = ProxyFailure::find(error).unwrap_or(match error {
        CredentialsError::CredentialsNotLoaded(_) => {
            "none are in the environment, the profile, or the role of the pod, task or instance"
        }
        CredentialsError::InvalidConfiguration(_) => "the profile or the AWS_* variables are invalid",
        CredentialsError::ProviderTimedOut(_) => "their provider timed out",
        _ => "their provider failed, or its session has expired; `aws sts get-caller-identity` shows why",
    });
    format!("cannot load AWS credentials: {cause}")
}
