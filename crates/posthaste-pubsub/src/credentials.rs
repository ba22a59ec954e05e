//! Google's application default credentials.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use google_cloud_auth::credentials::service_account::AccessSpecifier;
use google_cloud_auth::credentials::{
    Builder, CacheableResource, Credentials, external_account, external_account_authorized_user,
    impersonated, service_account, user_account,
};
use posthaste::{FailureCause, PublishError};
use posthaste_connect::cloud::credentials_timeout;
use posthaste_connect::credentials::{Cache, Grant};
use posthaste_connect::{Secret, install_default_provider};
use reqwest::header::HeaderMap;
use serde_json::Value;
use tokio::time::timeout;

pub(crate) const FILE_VARIABLE: &str = "GOOGLE_APPLICATION_CREDENTIALS";
/// The path of the credentials file, relative to the home directory.
pub(crate) const DEFAULT_FILE: &str = ".config/gcloud/application_default_credentials.json";
const SCOPES: [&str; 1] = ["https://www.googleapis.com/auth/pubsub"];
const MALFORMED: &str = "is malformed or of an unknown type";
const UNREADABLE: &str = "is missing or unreadable";
const TIMED_OUT: &str = "timed out waiting for a Google access token";

/// Credentials that have produced a token. The library refreshes that itself, so they are kept until they fail.
pub(crate) struct Login {
    cache: Cache<Credentials>,
    hint: &'static str,
}

/// The headers of one request, and where they came from.
pub(crate) struct Authorization {
    pub(crate) headers: HeaderMap,
    credentials: Arc<Credentials>,
}

impl Login {
    pub(crate) fn new(contents: Option<Secret>, publish_timeout: Duration, has_proxy: bool) -> Self {
        let hint = if has_proxy { "; token requests follow HTTPS_PROXY, not the proxy setting" } else { "" };
        let limit = credentials_timeout(publish_timeout);
        let cache = Cache::new(move || {
            let contents = contents.clone();
            Box::pin(async move {
                install_default_provider();
                let credentials = load(contents.as_ref())?;
                timeout(limit, headers(&credentials, hint))
                    .await
                    .map_err(|_| format!("{TIMED_OUT}{hint}"))??;
                Ok(Grant { refresh_after: Some(Duration::from_hours(24)), ..Grant::new(credentials, None) })
            })
        });
        Self { cache, hint }
    }

    /// Gets a token within a time limit.
    pub(crate) async fn authorize(&self, limit: Duration) -> Result<Authorization, PublishError> {
        let mut used = None;
        let authorize = async {
            let credentials = used.insert(self.cache.get().await?).clone();
            let headers = headers(&credentials, self.hint).await.map_err(PublishError::unavailable)?;
            Ok(Authorization { headers, credentials })
        };
        let result = timeout(limit, authorize).await.unwrap_or_else(|_| Err(self.timed_out()));
        // The token of these credentials has expired, and the library cannot replace it.
        if let Some(credentials) = used.filter(|_| result.is_err()) {
            self.cache.discard(&credentials);
        }
        result
    }

    /// Records the status of the response to an authorized request.
    pub(crate) fn observe(&self, authorization: &Authorization, status: u16) {
        match status {
            200 => self.cache.accepted(),
            401 => _ = self.cache.discard(&authorization.credentials),
            // The instance may get another service account.
            403 => self.cache.doubt(),
            _ => {}
        }
    }

    /// The error for a publish that timed out, if publishes are waiting for a token.
    pub(crate) fn timeout_error(&self) -> Option<PublishError> {
        self.cache.is_waiting().then(|| self.timed_out())
    }

    fn timed_out(&self) -> PublishError {
        PublishError::unavailable(format!("{TIMED_OUT}{}", self.hint)).with_cause(FailureCause::Timeout)
    }
}

async fn headers(credentials: &Credentials, hint: &str) -> Result<HeaderMap, String> {
    #[expect(
        clippy::default_trait_access,
        reason = "the type belongs to a crate that is not a direct dependency"
    )]
    let cause = match credentials.headers(Default::default()).await {
        Ok(CacheableResource::New { data, .. }) => return Ok(data),
        Err(error) if error.is_transient() => {
            "the token service or metadata server is unavailable, or there are no application default credentials"
        }
        // The error is not quoted, because it contains the token service's response.
        _ => "the application default credentials are missing, invalid, expired or revoked",
    };
    Err(format!("cannot get a Google access token: {cause}{hint}"))
}

/// Loads the credentials from the contents of their file, from that file, or else from wherever the library finds them. Its
/// errors are not quoted, because they can contain values from the file.
fn load(contents: Option<&Secret>) -> Result<Credentials, String> {
    let read = || {
        let named = std::env::var_os(FILE_VARIABLE).map(PathBuf::from);
        Secret::from_file(named.or_else(|| Some(std::env::home_dir()?.join(DEFAULT_FILE)))?).ok()
    };
    let loaded = match contents.cloned().or_else(read) {
        Some(contents) => parse(contents.expose()).ok_or(MALFORMED),
        None => Builder::default()
            .build()
            .map_err(|error| if error.is_loading() { UNREADABLE } else { MALFORMED }),
    };
    loaded.map_err(|cause| format!("cannot load Google credentials: the file {cause}; check {FILE_VARIABLE}"))
}

/// Builds credentials from the contents of a file. [`Builder`] can only read the file itself.
fn parse(text: &str) -> Option<Credentials> {
    let json: Value = serde_json::from_str(text).ok()?;
    let quota_project = std::env::var("GOOGLE_CLOUD_QUOTA_PROJECT").ok();
    // The builders have no common trait.
    macro_rules! build {
        ($builder:expr) => {
            quota_project
                .into_iter()
                .fold($builder, |builder, id| builder.with_quota_project_id(id))
                .build()
                .ok()
        };
    }
    match json["type"].as_str()? {
        // A refresh must not ask for a scope that the login was not granted (RFC 6749, section 6).
        "authorized_user" => build!(user_account::Builder::new(json)),
        "service_account" => {
            build!(
                service_account::Builder::new(json)
                    .with_access_specifier(AccessSpecifier::from_scopes(SCOPES))
            )
        }
        "impersonated_service_account" => build!(impersonated::Builder::new(json).with_scopes(SCOPES)),
        "external_account" => build!(external_account::Builder::new(json).with_scopes(SCOPES)),
        "external_account_authorized_user" => {
            build!(external_account_authorized_user::Builder::new(json))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The test never yields, so no token is requested.
    #[tokio::test]
    async fn every_type_of_file_is_accepted() {
        let url = "http://127.0.0.1:1/token";
        let user = |kind| {
            json!({ "type": kind, "client_id": "i", "client_secret": "s", "refresh_token": "r", "token_uri": url,
                "token_url": url, "audience": "a" })
        };
        install_default_provider();
        for file in [
            user("authorized_user"),
            user("external_account_authorized_user"),
            json!({ "type": "service_account", "client_email": "e", "private_key_id": "i", "private_key": "k",
                "project_id": "p" }),
            json!({ "type": "impersonated_service_account", "source_credentials": user("authorized_user"),
                "service_account_impersonation_url": format!("{url}/serviceAccounts/a:generateAccessToken") }),
            json!({ "type": "external_account", "audience": "a", "subject_token_type": "t", "token_url": url,
                "credential_source": { "file": "absent" } }),
        ] {
            assert!(load(Some(&file.to_string().into())).is_ok(), "{file}");
        }
        for text in ["", "[]", "{\"type\": \"s3cret\"}", "{\"type\": \"authorized_user\"}"] {
            let error = load(Some(&text.into())).unwrap_err();
            assert!(error.contains(MALFORMED) && !error.contains("s3cret"), "{error}");
        }
    }
}
