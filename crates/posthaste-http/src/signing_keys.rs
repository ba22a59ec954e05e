//! Decodes signing secrets. Their format is fixed, so quotes and line breaks cannot be a part of them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use posthaste::Error;
use posthaste_connect::pasted::unquote;
use posthaste_connect::{Secret, invalid};

pub(crate) const SECRET_PREFIX: &str = "whsec_";
/// The columns at which `openssl` and `base64` wrap their output.
const LINE_WIDTHS: [usize; 2] = [64, 76];

/// The keys of all secrets. Each entry is a list, separated by whitespace or commas.
pub(crate) fn decode_all(lists: &[Secret]) -> Result<Vec<Vec<u8>>, Error> {
    let mut keys = Vec::new();
    for list in lists {
        let secrets: Vec<_> = list.expose().split([',', '"', '\'']).flat_map(split_words).collect();
        if secrets.is_empty() {
            return Err(invalid("secret is empty; remove the setting to send unsigned requests"));
        }
        if ['"', '\''].iter().any(|quote| !list.expose().matches(*quote).count().is_multiple_of(2)) {
            return Err(invalid("secret has a quote that is not closed"));
        }

        for secret in secrets {
            let number = keys.len() + 1;
            keys.push(decode(&secret).map_err(|cause| {
                invalid(format!(
                    "secret {number} must be whsec_ followed by the base64 of 24 to 64 bytes, but {cause}; \
                     `openssl rand -base64 32` generates them"
                ))
            })?);
        }
    }
    Ok(keys)
}

/// Splits at whitespace, except inside a secret that was wrapped.
fn split_words(text: &str) -> Vec<String> {
    let mut secrets = Vec::<String>::new();
    for word in unquote(text).split_whitespace() {
        match secrets.last_mut() {
            Some(line) if is_wrapped(line, word) => line.push_str(word),
            _ => secrets.push(word.to_owned()),
        }
    }
    secrets
}

/// Whether `rest` continues a full line of base64. The rest of a valid secret is too short to be a secret itself.
fn is_wrapped(line: &str, rest: &str) -> bool {
    let line = without_prefix(line);
    // The output of `openssl rand -hex 32` also has 64 characters, but is complete.
    let is_complete = line.ends_with('=') || line.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_fragment =
        rest.len().is_multiple_of(4) && !rest.starts_with(SECRET_PREFIX) && decode(rest).is_err();
    LINE_WIDTHS.contains(&line.len()) && !is_complete && is_fragment
}

fn without_prefix(secret: &str) -> &str {
    secret.strip_prefix(SECRET_PREFIX).unwrap_or(secret)
}

fn decode(secret: &str) -> Result<Vec<u8>, String> {
    let encoded = without_prefix(secret).trim_end_matches('=');
    let key = STANDARD_NO_PAD.decode(encoded).map_err(|_| "it is not standard base64")?;
    match key.len() {
        24..=64 => Ok(key),
        length => Err(format!("it decodes to {length} bytes")),
    }
}
