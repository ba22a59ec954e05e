//! Standard Webhooks symmetric (`v1`) signatures.

use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use posthaste::Error;
use posthaste_connect::metadata::percent_encode;
use posthaste_connect::{Secret, invalid};
use sha2::Sha256;

use crate::signing_keys;

pub(crate) const ID: &str = "webhook-id";
pub(crate) const TIMESTAMP: &str = "webhook-timestamp";
pub(crate) const SIGNATURE: &str = "webhook-signature";

/// The signing keys; there may be none.
pub(crate) struct Signer(Vec<Hmac<Sha256>>);

impl Signer {
    pub(crate) fn new(secrets: &[Secret]) -> Result<Self, Error> {
        let keys = signing_keys::decode_all(secrets)?;
        let macs: Result<_, _> = keys.iter().map(|key| Hmac::new_from_slice(key)).collect();
        macs.map(Self).map_err(|_| invalid("secret has an invalid length"))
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
