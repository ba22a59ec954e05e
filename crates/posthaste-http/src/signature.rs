//! Standard Webhooks symmetric (`v1`) signatures.

use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use hmac::{Hmac, KeyInit, Mac};
use posthaste::Error;
use posthaste_connect::metadata::percent_encode;
use posthaste_connect::{Secret, invalid};
use sha2::Sha256;

pub(crate) const ID: &str = "webhook-id";
pub(crate) const TIMESTAMP: &str = "webhook-timestamp";
pub(crate) const SIGNATURE: &str = "webhook-signature";
pub(crate) const SECRET_PREFIX: &str = "whsec_";

/// The signing keys; there may be none.
pub(crate) struct Signer(Vec<Hmac<Sha256>>);

impl Signer {
    pub(crate) fn new(secrets: &[Secret]) -> Result<Self, Error> {
        let mut keys = Vec::new();
        for list in secrets {
            let list = list.expose().replace(',', " ");
            if list.trim().is_empty() {
                return Err(invalid("secret is empty; remove the setting to send unsigned requests"));
            }
            for secret in list.split_whitespace() {
                keys.push(parse_key(secret).ok_or_else(|| {
                    invalid(format!(
                        "secret {} must be whsec_ followed by the base64 of 24 to 64 bytes; \
                         `openssl rand -base64 32` generates them",
                        keys.len() + 1
                    ))
                })?);
            }
        }
        Ok(Self(keys))
    }

    /// The `webhook-*` headers of an attempt made at `now`.
    pub(crate) fn headers(&self, id: &str, body: &[u8], now: SystemTime) -> Vec<(&'static str, String)> {
        // The signed parts are separated by dots, so the id must not contain one.
        let id = percent_encode(id).replace('.', "%2E");
        let timestamp = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs().to_string();
        let sign = |key: &Hmac<Sha256>| {
            let mac = key.clone().chain_update(format!("{id}.{timestamp}.")).chain_update(body);
            format!("v1,{}", STANDARD.encode(mac.finalize().into_bytes()))
        };
        let signatures = self.0.iter().map(sign).reduce(|all, next| format!("{all} {next}"));
        let mut headers = vec![(ID, id), (TIMESTAMP, timestamp)];
        headers.extend(signatures.map(|signatures| (SIGNATURE, signatures)));
        headers
    }
}

fn parse_key(secret: &str) -> Option<Hmac<Sha256>> {
    let encoded = secret.strip_prefix(SECRET_PREFIX).unwrap_or(secret).trim_end_matches('=');
    let key = STANDARD_NO_PAD.decode(encoded).ok().filter(|key| (24..=64).contains(&key.len()))?;
    Hmac::new_from_slice(&key).ok()
}
