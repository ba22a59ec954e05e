//! Loads the SDK's configuration and credentials.

use aws_config::retry::RetryConfig;
use aws_config::timeout::TimeoutConfig;
use aws_config::{BehaviorVersion, Region, SdkConfig};
use aws_credential_types::Credentials;
use aws_credential_types::provider::ProvideCredentials;
use aws_credential_types::provider::error::CredentialsError;
use posthaste_connect::Proxy;

use crate::http::{self, ProxyFailure};
use crate::options::AwsOptions;

/// Runs the credential chain again on every call.
pub(crate) async fn load(options: &AwsOptions, proxy: &Proxy) -> Result<SdkConfig, String> {
    let mut loader = aws_config::defaults(BehaviorVersion::latest())
        .http_client(http::client(proxy, options.publish_timeout)?)
        .profile_files(options.profile_files.clone())
        .retry_config(RetryConfig::disabled())
        .timeout_config(TimeoutConfig::builder().connect_timeout(options.publish_timeout).build());
    if let Some(region) = &options.resource.region {
        loader = loader.region(Region::new(region.clone()));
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
    // A request would report this as an opaque failure to dispatch.
    if let Some(provider) = config.credentials_provider() {
        provider.provide_credentials().await.map_err(|error| describe(&error))?;
    }
    Ok(config)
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
