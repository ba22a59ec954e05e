//! Standard Webhooks symmetric (`v1`) signatures.

use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use posthaste::Error;
use posthaste::internal::signing_keys::{self, SigningKey};
use posthaste_connect::Secret;
use posthaste_connect::metadata::percent_encode;

pub(crate) const ID: &str = "webhook-id";
pub(crate) const TIMESTAMP: &str = "webhook-timestamp";
pub(crate) const SIGNATURE: &str = "webhook-signature";

/// The signing keys; there may be none.
pub(crate) struct Signer(Vec<SigningKey>);

impl Signer {
    pub(crate) fn new(secrets: &[Secret]) -> Result<Self, Error> {
        let if_empty = "remove the setting to send unsigned requests";
        signing_keys::decode_all(secrets.iter().map(Secret::expose), if_empty).map(Self)
    }

    /// The `webhook-*` headers of an attempt made at `now`.
    pub(crate) fn headers(&self, id: &str, body: &[u8], now: SystemTime) -> Vec<(&'static str, String)> {
        // The signed parts are separated by dots, so the id must not contain one.
        let id = percent_encode(id).replace('.', "%2E");
        let timestamp = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs().to_string();
        let sign = |key: &SigningKey| format!("v1,{}", STANDARD.encode(key.sign(&id, &timestamp, body)));
        let signatures = self.0.iter().map(sign).reduce(|all, next| format!("{all} {next}"));
        let mut headers = vec![(ID, id), (TIMESTAMP, timestamp)];
        headers.extend(signatures.map(|signatures| (SIGNATURE, signatures)));
        headers
    }
}
