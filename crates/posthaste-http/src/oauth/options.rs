//! The settings of an OAuth client.

use posthaste::Error;
use posthaste_connect::kind::{Setting, Type};
use posthaste_connect::{Parameters, Secret, choose, invalid};

/// The OAuth 2 client credentials with which a publisher gets its bearer tokens. `Debug`
/// shows no URL, credential or parameter value.
///
/// ```
/// use posthaste_http::{HttpOptions, HttpPublisher, OAuthOptions};
///
/// let oauth = OAuthOptions::new("https://login.example/token", "relay", "s3cret").scope("events:write");
/// HttpPublisher::new(HttpOptions::new("https://shop.example/hooks").oauth(oauth))?;
/// # Ok::<(), posthaste::Error>(())
/// ```
#[derive(Debug, Clone)]
#[non_exhaustive]
#[must_use]
pub struct OAuthOptions {
    pub(super) token_url: Secret,
    pub(super) client_id: Secret,
    pub(super) client_secret: Secret,
    pub(super) parameters: Vec<(String, Secret)>,
    pub(super) credentials_in_body: bool,
}

impl OAuthOptions {
    /// The keys of [`take_from`](Self::take_from).
    #[doc(hidden)]
    pub const SETTINGS: &[Setting] = &[
        ("oauth_token_url", Type::Text),
        ("oauth_client_id", Type::Text),
        ("oauth_client_id_file", Type::Text),
        ("oauth_client_secret", Type::Secret),
        ("oauth_client_auth", Type::Text),
        ("oauth_scope", Type::List),
        ("oauth_audience", Type::Text),
        // Assertions and other credentials have many names.
        ("oauth_params", Type::SecretMap),
    ];

    /// Requests tokens from an `http://` or `https://` URL.
    pub fn new(
        token_url: impl Into<String>,
        client_id: impl Into<String>,
        client_secret: impl Into<Secret>,
    ) -> Self {
        Self {
            token_url: Secret::from(token_url),
            client_id: Secret::from(client_id),
            client_secret: client_secret.into(),
            parameters: Vec::new(),
            credentials_in_body: false,
        }
    }

    /// Sets the scopes to request, separated by spaces. Default: the server chooses.
    pub fn scope(self, scopes: impl Into<String>) -> Self {
        self.parameter("scope", scopes)
    }

    /// Sets a parameter of the token request, such as `audience` or `resource`.
    pub fn parameter(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        let name = name.into();
        self.parameters.retain(|(known, _)| *known != name);
        self.parameters.push((name, Secret::from(value)));
        self
    }

    /// Sends the client's id and secret in the body (`client_secret_post`). Default: basic authentication
    /// (`client_secret_basic`).
    pub fn credentials_in_body(mut self, in_body: bool) -> Self {
        self.credentials_in_body = in_body;
        self
    }

    /// Takes the `oauth_*` settings. Returns `None` if there are none.
    #[doc(hidden)]
    pub fn take_from(settings: &mut Parameters) -> Result<Option<Self>, Error> {
        let url = settings.take("oauth_token_url");
        let id = settings.take_secret("oauth_client_id")?;
        let secret = settings.take_secret("oauth_client_secret")?;
        let methods =
            [("basic", false), ("body", true), ("client_secret_basic", false), ("client_secret_post", true)];
        let method = settings.take("oauth_client_auth");
        let in_body = method.map(|method| choose("oauth_client_auth", &method, &methods)).transpose()?;
        // A list arrives separated by commas.
        let scope = settings
            .take("oauth_scope")
            .map(|list| list.replace(',', " ").split_whitespace().collect::<Vec<_>>().join(" "));
        let named = [("scope", scope), ("audience", settings.take("oauth_audience"))];
        let mut parameters: Vec<_> =
            named.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect();
        parameters.extend(settings.take_prefixed("oauth_params."));
        let missing = match (url, id, secret) {
            (Some(url), Some(id), Some(secret)) => {
                let options = Self::new(url, id.expose(), secret).credentials_in_body(in_body == Some(true));
                let add = |options: Self, (name, value)| options.parameter(name, value);
                return Ok(Some(parameters.into_iter().fold(options, add)));
            }
            (None, None, None) if parameters.is_empty() && in_body.is_none() => return Ok(None),
            (None, ..) => "oauth_token_url",
            (_, None, _) => "oauth_client_id",
            (.., None) => "oauth_client_secret or oauth_client_secret_file",
        };
        Err(invalid(format!("OAuth also needs {missing}")))
    }
}
