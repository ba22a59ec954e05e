//! Google's application default credentials.

use google_cloud_auth::credentials::service_account::AccessSpecifier;
use google_cloud_auth::credentials::{
    Builder, Credentials, external_account, external_account_authorized_user, impersonated, service_account,
    user_account,
};
use posthaste_connect::Secret;
use serde_json::Value;

const SCOPES: [&str; 1] = ["https://www.googleapis.com/auth/pubsub"];
const MALFORMED: &str = "is malformed or of an unknown type";

/// Loads the credentials from the contents of their file, or else from wherever the library finds them. Its errors are
/// not quoted, because they can contain values from the file.
pub(crate) fn load(contents: Option<&Secret>) -> Result<Credentials, String> {
    let loaded = match contents {
        Some(contents) => parse(contents.expose()).ok_or(MALFORMED),
        None => (Builder::default().with_scopes(SCOPES).build())
            .map_err(|error| if error.is_loading() { "is missing or unreadable" } else { MALFORMED }),
    };
    loaded.map_err(|cause| {
        format!("cannot load Google credentials: the file {cause}; check GOOGLE_APPLICATION_CREDENTIALS")
    })
}

/// Does what [`Builder`] does with a file. That takes no contents.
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
        "authorized_user" => build!(user_account::Builder::new(json).with_scopes(SCOPES)),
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
        posthaste_connect::install_default_provider();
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
