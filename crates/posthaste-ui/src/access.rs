//! The checks that every request for a page passes, and the security headers of every response.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::extract::{ConnectInfo, Request, State};
use axum::http::uri::Authority;
use axum::http::{Extensions, HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use posthaste::Error;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use crate::query::invalid_input;

const SECURITY_HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("cache-control", "no-store"),
    ("cross-origin-resource-policy", "same-origin"),
    // With `no-referrer`, browsers would send `Origin: null` with the dashboard's own forms.
    ("referrer-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
];

/// The user to name in the log of changes.
///
/// With [`Dashboard::external_auth`](crate::Dashboard::external_auth), insert it into the request's extensions.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct User(pub(crate) String);

impl User {
    /// Creates a user with this name.
    pub fn new(name: impl Into<String>) -> Self {
        Self(name.into())
    }
}

#[derive(Default)]
pub(crate) enum Auth {
    /// The program has not chosen yet, so no router can be built.
    #[default]
    Unset,
    LoopbackOnly,
    Basic {
        username: String,
        /// Returns the current password.
        password: Box<dyn Fn() -> String + Send + Sync>,
    },
    External,
}

#[derive(Default)]
pub(crate) struct Access {
    pub(crate) auth: Auth,
    pub(crate) hosts: Vec<String>,
}

impl Access {
    /// Validates the settings and normalizes the host names.
    pub(crate) fn validated(mut self) -> Result<Self, Error> {
        match &self.auth {
            Auth::Unset => {
                return Err(invalid_input(
                    "the dashboard has no authentication; call basic_auth, external_auth or loopback_only",
                ));
            }
            Auth::LoopbackOnly if !self.hosts.is_empty() => {
                return Err(invalid_input("allow_host requires basic_auth or external_auth"));
            }
            Auth::Basic { username, .. } if username.is_empty() || username.contains(':') => {
                return Err(invalid_input("the dashboard user name must not be empty or contain a colon"));
            }
            Auth::Basic { password, .. } if password().trim().is_empty() => {
                return Err(invalid_input("the dashboard password is empty"));
            }
            _ => {}
        }
        for host in &mut self.hosts {
            *host = host_name(host.trim()).ok_or_else(|| {
                invalid_input("an allowed host must be a name such as outbox.example.com, without scheme, path or wildcard")
            })?;
        }
        Ok(self)
    }

    /// Returns the response for a request that must not reach a page.
    fn refusal(&self, request: &Request) -> Option<Response> {
        let forbidden = |reason: &'static str| Some((StatusCode::FORBIDDEN, reason).into_response());
        // HTTP/2 has no Host header.
        let authority = header_text(request, "host").or(request.uri().authority().map(Authority::as_str));
        let Some(authority) = authority.filter(|authority| self.allows_host(authority)) else {
            return forbidden(
                "This Host is not allowed. Add it with --allow-host or Dashboard::allow_host.\n",
            );
        };
        match &self.auth {
            Auth::LoopbackOnly if peer_of(request.extensions()).is_none() => {
                return forbidden(
                    "Without authentication, the dashboard needs the peer's address. Serve it with \
                     into_make_service_with_connect_info::<SocketAddr>().\n",
                );
            }
            Auth::LoopbackOnly if !is_local(request) => {
                return forbidden(
                    "Without authentication, the dashboard accepts only direct loopback connections.\n",
                );
            }
            Auth::Basic { username, password } if !has_credentials(request, username, &password()) => {
                let challenge = [(header::WWW_AUTHENTICATE, r#"Basic realm="Posthaste", charset="UTF-8""#)];
                return Some(
                    (StatusCode::UNAUTHORIZED, challenge, "Sign in to use the dashboard.\n").into_response(),
                );
            }
            _ => {}
        }
        if !request.method().is_safe() && !is_same_origin(request, authority) {
            return forbidden("CSRF check failed: changes must come from the dashboard's own origin.\n");
        }
        None
    }

    /// Whether the `Host` of a request is allowed. This guards against DNS rebinding, which needs a host name and so
    /// cannot use an IP address.
    fn allows_host(&self, authority: &str) -> bool {
        host_name(authority).is_some_and(|name| match name.parse() {
            Ok(address) => is_loopback(address) || !matches!(self.auth, Auth::LoopbackOnly),
            Err(_) => name == "localhost" || self.hosts.contains(&name),
        })
    }
}

pub(crate) async fn guard(State(access): State<Arc<Access>>, mut request: Request, next: Next) -> Response {
    if let Some(refusal) = access.refusal(&request) {
        return refusal;
    }
    if let Auth::Basic { username, .. } = &access.auth {
        request.extensions_mut().insert(User::new(username));
    }
    next.run(request).await
}

pub(crate) async fn add_security_headers(mut response: Response) -> Response {
    for (name, value) in SECURITY_HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

fn header_text<'a>(request: &'a Request, name: &str) -> Option<&'a str> {
    request.headers().get(name)?.to_str().ok()
}

fn host_name(authority: &str) -> Option<String> {
    let parsed = authority.parse::<Authority>().ok().filter(|_| !authority.contains(['@', '*']))?;
    Some(parsed.host().trim_matches(['[', ']']).trim_end_matches('.').to_ascii_lowercase())
}

fn is_loopback(address: IpAddr) -> bool {
    address.to_canonical().is_loopback()
}

fn peer_of(extensions: &Extensions) -> Option<SocketAddr> {
    extensions.get::<ConnectInfo<SocketAddr>>().map(|peer| peer.0)
}

/// Whether a request comes directly from this machine. A local reverse proxy makes remote clients look local, but
/// usually adds a forwarding header.
fn is_local(request: &Request) -> bool {
    peer_of(request.extensions()).is_some_and(|peer| is_loopback(peer.ip()))
        && !["forwarded", "x-forwarded-for"].iter().any(|name| request.headers().contains_key(*name))
}

/// Whether a request has these Basic credentials. Digests are compared, so that the time taken reveals neither the
/// content nor the length of the password.
fn has_credentials(request: &Request, username: &str, password: &str) -> bool {
    let expected = Sha256::digest(format!("{username}:{password}"));
    header_text(request, "authorization")
        .filter(|_| !password.trim().is_empty())
        .and_then(|value| value.split_once(' '))
        .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("basic"))
        .and_then(|(_, encoded)| STANDARD.decode(encoded.trim()).ok())
        .is_some_and(|actual| Sha256::digest(actual)[..].ct_eq(&expected[..]).into())
}

/// Whether a request comes from the dashboard's own origin, according to `Sec-Fetch-Site` or else `Origin`. Pages
/// cannot forge either header. Browsers send `Sec-Fetch-Site` only over HTTPS and to loopback addresses.
fn is_same_origin(request: &Request, authority: &str) -> bool {
    match header_text(request, "sec-fetch-site") {
        Some(site) => site == "same-origin",
        None => header_text(request, "origin").and_then(|origin| origin.split_once("://")).is_some_and(
            |(scheme, origin)| {
                // An origin omits the default port, which a proxy may add to Host.
                let default_port = if scheme == "https" { ":443" } else { ":80" };
                [Some(authority), authority.strip_suffix(default_port)]
                    .into_iter()
                    .flatten()
                    .any(|host| origin.eq_ignore_ascii_case(host))
            },
        ),
    }
}

/// Who sent a request.
#[derive(Clone)]
pub(crate) struct Actor {
    pub(crate) user: String,
    pub(crate) peer: Option<SocketAddr>,
}

impl Actor {
    pub(crate) fn of(extensions: &Extensions) -> Self {
        Self {
            user: extensions.get::<User>().map_or("anonymous", |user| &user.0).to_owned(),
            peer: peer_of(extensions),
        }
    }
}
