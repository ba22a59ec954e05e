//! The address of one proxy, and the wording of its failures.

use std::error::Error;
use std::fmt;
use std::net::Ipv6Addr;

use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::Secret;
use crate::cloud::{is_word, network_cause};
use crate::pasted::unquote;
use crate::url::{split_port, split_scheme};

const MAX_URL_BYTES: usize = 8 * 1024;

/// A proxy server. It is displayed as `host:port`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProxyServer {
    /// Whether the connection to the proxy itself uses TLS.
    pub uses_tls: bool,
    /// A name, or an address without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
    /// The decoded user name and password.
    pub credentials: Option<(Secret, Secret)>,
}

impl ProxyServer {
    /// `default_port` applies without a scheme. Errors never quote the URL.
    pub(super) fn parse(url: &str, default_port: Option<u16>) -> Result<Self, String> {
        let url = unquote(url);
        if url.len() > MAX_URL_BYTES || url.contains(char::is_control) {
            return Err(
                "the URL is longer than 8 KiB, or has a line break or another control character".into()
            );
        }
        let (scheme, rest) = split_scheme(url).unwrap_or(("", url));
        let (uses_tls, default_port) = match &*scheme.to_ascii_lowercase() {
            "" => (false, default_port),
            "http" => (false, Some(80)),
            "https" => (true, Some(443)),
            other => return Err(format!("the scheme {other:.16} is not supported; use http:// or https://")),
        };
        // The URL has no path, so a password may contain any delimiter.
        let (credentials, address) = rest.rsplit_once('@').unwrap_or(("", rest));
        let address = address.trim_end_matches('/');
        if address.contains(['/', '?']) {
            return Err("the URL has a path or query; auto-config (PAC) files are not supported".into());
        }
        let (host, port) = split_port(address)
            .filter(|(host, _)| is_word(host, 253, "-._") || host.parse::<Ipv6Addr>().is_ok())
            .and_then(|(host, port)| Some((host.to_ascii_lowercase(), port.or(default_port)?)))
            .ok_or("expected a URL such as http://proxy.internal:3128, or host:port")?;
        let decode = |text| Secret::from(percent_decode_str(text).decode_utf8_lossy());
        let credentials = (!credentials.is_empty()).then(|| {
            let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
            (decode(user), decode(password))
        });
        Ok(Self { uses_tls, host, port, credentials })
    }

    /// The URL with its credentials, in a form that strict parsers accept.
    pub fn url(&self) -> Secret {
        let encode = |text: &Secret| utf8_percent_encode(text.expose(), NON_ALPHANUMERIC).to_string();
        let credentials = self
            .credentials
            .as_ref()
            .map(|(user, password)| format!("{}:{}@", encode(user), encode(password)));
        let scheme = if self.uses_tls { "https" } else { "http" };
        format!("{scheme}://{}{self}", credentials.unwrap_or_default()).into()
    }

    /// Adds the proxy's name to the reason for a failure.
    pub fn annotate(&self, reason: &str) -> String {
        format!("{reason} (through proxy {self})")
    }

    /// Why a request through this proxy got no response.
    pub fn describe_error(&self, error: &(dyn Error + 'static)) -> String {
        self.annotate(&Self::tunnel_refusal(error).map_or_else(|| network_cause(error), str::to_owned))
    }

    /// The reason, if the response to a plain HTTP request is one that a proxy sends when it cannot forward it.
    pub fn describe_status(&self, status: u16) -> Option<String> {
        let text = match status {
            407 => "Proxy Authentication Required",
            502 => "Bad Gateway",
            503 => "Service Unavailable",
            504 => "Gateway Timeout",
            _ => return None,
        };
        Some(self.annotate(&format!("HTTP {status} {text}")))
    }

    /// Recognizes hyper's errors for CONNECT by their text, because their type is private. This affects only the wording.
    pub fn tunnel_refusal(error: &(dyn Error + 'static)) -> Option<&'static str> {
        std::iter::successors(Some(error), |&error| error.source()).find_map(|error| {
            match error.to_string().strip_prefix("tunnel error: ")? {
                "proxy authorization required" => {
                    Some("CONNECT was refused: HTTP 407 Proxy Authentication Required")
                }
                "unsuccessful" => Some("CONNECT was refused"),
                "unexpected end of file" => Some("CONNECT was not answered"),
                _ => None,
            }
        })
    }
}

impl fmt::Display for ProxyServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port, .. } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}
