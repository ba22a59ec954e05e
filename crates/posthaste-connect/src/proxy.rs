//! The forward proxy of a destination that uses HTTP.

mod bypass;
mod server;

use std::str::FromStr;
use std::sync::Once;

use posthaste::Error;

use self::bypass::Bypass;
pub use self::server::ProxyServer;
use crate::pasted::unquote;
use crate::url::{split_port, split_scheme};
use crate::{Parameters, invalid};

/// In order of precedence.
const HTTP_VARIABLES: [&str; 2] = ["http_proxy", "HTTP_PROXY"];
const HTTPS_VARIABLES: [&str; 2] = ["https_proxy", "HTTPS_PROXY"];
const BYPASS_VARIABLES: [&str; 2] = ["no_proxy", "NO_PROXY"];

/// The forward proxy for HTTP and HTTPS requests, or the choice to use none. Link-local addresses, such as those of cloud
/// metadata services, are always reached directly. `Debug` shows no credentials.
///
/// It parses from a URL, `env` or `none`:
///
/// ```
/// let proxy: posthaste_connect::Proxy = "http://relay:s3cret@proxy.internal:3128".parse()?;
/// assert!(!format!("{proxy:?}").contains("s3cret"));
/// # Ok::<(), posthaste::Error>(())
/// ```
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Proxy {
    http: Option<Choice>,
    https: Option<Choice>,
    bypass: Bypass,
}

/// A server, or why the variable that names it is unusable. That matters only if a request needs it.
type Choice = Result<ProxyServer, String>;

impl Proxy {
    /// Connects directly, whatever the environment says.
    pub fn none() -> Self {
        Self::default()
    }

    /// Sends every request through the proxy at an `http://` or `https://` URL, or at `host:port`. Credentials in the
    /// URL are sent as basic authentication.
    ///
    /// # Errors
    /// The URL is malformed, or has another scheme such as `socks5`.
    pub fn from_url(url: &str) -> Result<Self, Error> {
        let server =
            ProxyServer::parse(url, None).map_err(|cause| invalid(format!("invalid proxy: {cause}")))?;
        Ok(Self { http: Some(Ok(server.clone())), https: Some(Ok(server)), bypass: Bypass::default() })
    }

    /// Reads `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY` now. Their lowercase forms take precedence. A proxy without a
    /// scheme uses plain HTTP, by default on port 80.
    ///
    /// # Errors
    /// None. An unusable variable, such as a SOCKS proxy, fails only the publishers that would use it.
    pub fn from_env() -> Result<Self, Error> {
        Ok(Self::from_variables(read_variable))
    }

    fn from_variables(read: impl Fn(&str) -> Option<String>) -> Self {
        let server = |names| {
            let (name, url) = first_set(names, &read)?;
            Some(
                ProxyServer::parse(&url, Some(80))
                    .map_err(|cause| format!("invalid proxy in {name}: {cause}")),
            )
        };
        let bypass = first_set(BYPASS_VARIABLES, &read).map(|(_, list)| Bypass::parse(unquote(&list)));
        Self {
            http: server(HTTP_VARIABLES),
            https: server(HTTPS_VARIABLES),
            bypass: bypass.unwrap_or_default(),
        }
    }

    /// Takes a destination's `proxy` or `proxy_file`.
    #[doc(hidden)]
    pub fn take_from(parameters: &mut Parameters) -> Result<Option<Self>, Error> {
        parameters.take_secret("proxy")?.map(|setting| setting.expose().parse()).transpose()
    }

    /// The proxy of a publisher. If none was chosen, warns once per process of variables that the user may expect to
    /// apply.
    #[doc(hidden)]
    pub fn or_default(chosen: Option<&Self>) -> Self {
        static WARNING: Once = Once::new();
        if chosen.is_none() {
            let set = [HTTP_VARIABLES, HTTPS_VARIABLES].map(|names| first_set(names, read_variable));
            let names: Vec<_> = set.into_iter().flatten().map(|(name, _)| name).collect();
            if !names.is_empty() {
                WARNING.call_once(|| {
                    tracing::warn!(
                        "ignoring {} and connecting directly; set the destination's proxy to \"env\" to use the \
                         environment, or to \"none\" to silence this warning",
                        names.join(" and ")
                    );
                });
            }
        }
        chosen.cloned().unwrap_or_default()
    }

    /// Its distinct, usable servers.
    #[doc(hidden)]
    pub fn servers(&self) -> impl Iterator<Item = &ProxyServer> {
        self.http.iter().chain(self.https.iter().filter(|https| self.http.as_ref() != Some(https))).flatten()
    }

    /// The server for a request to a URL without credentials, or `None` if it is sent directly. It fails if the variable
    /// for that URL is unusable.
    #[doc(hidden)]
    pub fn server_for(&self, url: &str) -> Result<Option<&ProxyServer>, Error> {
        let Some((scheme, rest)) = split_scheme(url) else { return Ok(None) };
        let (choice, default_port) =
            if scheme.eq_ignore_ascii_case("https") { (&self.https, 443) } else { (&self.http, 80) };
        let address = rest.split(['/', '?']).next().and_then(split_port);
        let is_direct =
            address.is_some_and(|(host, port)| self.bypass.matches(host, port.unwrap_or(default_port)));
        choice.as_ref().filter(|_| !is_direct).map(Result::as_ref).transpose().map_err(invalid)
    }
}

impl FromStr for Proxy {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        match &*unquote(text).to_ascii_lowercase() {
            "env" => Self::from_env(),
            "none" | "direct" => Ok(Self::none()),
            word if !word.contains(':') => {
                Err(invalid("proxy must be a URL such as http://proxy.internal:3128, \"env\" or \"none\""))
            }
            _ => Self::from_url(text),
        }
    }
}

fn read_variable(name: &str) -> Option<String> {
    std::env::var_os(name).map(|value| value.to_string_lossy().into_owned())
}

/// The name and value of the first variable that is not blank.
fn first_set(
    names: [&'static str; 2],
    read: impl Fn(&str) -> Option<String>,
) -> Option<(&'static str, String)> {
    names.into_iter().find_map(|name| Some((name, read(name).filter(|value| !unquote(value).is_empty())?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from_variables(variables: &[(&str, &str)]) -> Proxy {
        Proxy::from_variables(|name| variables.iter().find(|it| it.0 == name).map(|it| it.1.to_owned()))
    }

    #[test]
    fn variables_choose_the_server_by_scheme_and_host() {
        let proxy = from_variables(&[
            ("http_proxy", "lower:1"),
            ("HTTP_PROXY", "upper:1"),
            ("https_proxy", " "),
            ("HTTPS_PROXY", "http://secure:2"),
            ("NO_PROXY", "internal,example.com:443"),
        ]);
        for (url, expected) in [
            ("http://example.com/a", Some("lower:1")),
            ("https://example.org?a", Some("secure:2")),
            ("https://example.com", None),
            ("http://shop.internal:8080/", None),
        ] {
            assert_eq!(proxy.server_for(url).unwrap().map(ToString::to_string).as_deref(), expected, "{url}");
        }
        assert!(from_variables(&[("HTTP_PROXY", "a:1")]).server_for("https://host").unwrap().is_none());
    }

    #[test]
    fn a_variable_needs_no_scheme_or_port() {
        for (value, expected) in [("Proxy.corp", "proxy.corp:80"), ("ann:pw@10.0.0.1/", "10.0.0.1:80")] {
            let proxy = from_variables(&[("HTTPS_PROXY", value)]);
            assert_eq!(proxy.server_for("https://host").unwrap().unwrap().to_string(), expected);
        }
    }

    #[test]
    fn an_unusable_variable_fails_only_the_requests_that_need_it() {
        let proxy = from_variables(&[
            ("HTTP_PROXY", "socks5://ann:s3cret@host"),
            ("HTTPS_PROXY", "secure:1"),
            ("NO_PROXY", "internal"),
        ]);
        assert!(proxy.server_for("https://shop").unwrap().is_some());
        assert!(proxy.server_for("http://internal").unwrap().is_none());
        let error = proxy.server_for("http://shop").unwrap_err().to_string();
        assert!(error.contains("HTTP_PROXY: the scheme socks5"), "{error}");
        assert!(!format!("{error} {proxy:?}").contains("s3cret"));
    }

    #[test]
    fn errors_name_the_cause_and_no_secret() {
        for (text, expected) in [
            ("socks5h://ann:s3cret@host:1080", "scheme socks5h is not supported"),
            ("s3cret", "\"env\" or \"none\""),
            ("ann:s3cret@host", "expected"),
            ("http://ann:s3cret", "expected"),
            ("http://ann:s3cret@host:99999", "expected"),
            ("http://:3128", "expected"),
            ("http://a:1\nhttp://ann:s3cret@b:1", "control character"),
            ("http://host/s3cret.pac", "path"),
            (&format!("http://{}@host", "s3cret".repeat(2000)), "8 KiB"),
        ] {
            let error = text.parse::<Proxy>().unwrap_err().to_string();
            assert!(error.contains(expected) && !error.contains("s3cret"), "{text}: {error}");
        }
    }

    #[test]
    fn usual_urls_are_normalized() {
        for (text, expected) in [
            (" HTTP://Proxy/\n", "http://proxy:80"),
            ("https://[::1]", "https://[::1]:443"),
            ("ann@proxy_1:3128", "http://ann:@proxy_1:3128"),
            (r"http://corp\ann:a%40b@c/d#@proxy:3128", "http://corp%5Cann:a%40b%40c%2Fd%23@proxy:3128"),
        ] {
            let proxy: Proxy = text.parse().unwrap();
            assert_eq!(proxy.server_for("http://localhost").unwrap().unwrap().url().expose(), expected);
        }
        assert!(" None".parse::<Proxy>().unwrap().server_for("http://host").unwrap().is_none());
    }
}
