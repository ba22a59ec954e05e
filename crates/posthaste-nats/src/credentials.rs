//! The ways to log in.

use std::path::{Path, PathBuf};

use async_nats::ConnectOptions;
use posthaste::Error;
use posthaste_connect::files::is_recording;
use posthaste_connect::pasted::unquote;
use posthaste_connect::{Parameters, Secret, invalid};

#[derive(Debug, Clone)]
pub(crate) enum Credentials {
    None,
    Password(String, Secret),
    Token(Secret),
    Nkey(Secret),
    /// The path of a `.creds` file, which holds a JWT and a seed. Without its content, it is read for each connection.
    File(PathBuf, Option<Secret>),
}

impl Credentials {
    pub(crate) fn take_from(parameters: &mut Parameters) -> Result<Self, Error> {
        parameters.alias("creds", "credentials_file");
        parameters.alias("creds_file", "credentials_file");
        let login = match (parameters.take("user"), parameters.take_secret("password")?) {
            (Some(user), Some(password)) => Some(Self::Password(user, password)),
            (None, Some(_)) => return Err(invalid("password requires user")),
            (token, None) => token.map(|token| Self::Token(token.into())),
        };
        let others = [
            parameters.take_secret("token")?.map(Self::Token),
            parameters.take_secret("nkey")?.map(|seed| Self::Nkey(unquote(seed.expose()).into())),
            parameters.take("credentials_file").map(|path| Self::from_file(path.as_ref())).transpose()?,
        ];
        let mut configured = others.into_iter().flatten().chain(login);
        let credentials = configured.next().unwrap_or(Self::None);
        if configured.next().is_some() {
            return Err(invalid("use only one of user and password, token, nkey and credentials_file"));
        }
        credentials.checked()
    }

    pub(crate) fn from_file(path: &Path) -> Result<Self, Error> {
        let content = is_recording().then(|| read_file(path)).transpose()?;
        Ok(Self::File(path.to_owned(), content))
    }

    pub(crate) fn checked(self) -> Result<Self, Error> {
        self.connect_options().map(|_| self)
    }

    pub(crate) fn connect_options(&self) -> Result<ConnectOptions, Error> {
        let options = ConnectOptions::new();
        Ok(match self {
            Self::None => options,
            Self::Password(user, password) => {
                options.user_and_password(user.clone(), password.expose().into())
            }
            Self::Token(token) => options.token(token.expose().into()),
            Self::Nkey(seed) if seed.expose().starts_with("SU") => options.nkey(seed.expose().into()),
            Self::Nkey(_) => return Err(invalid("nkey must be a user's seed, which begins with SU")),
            Self::File(path, content) => {
                let content = content.clone().map_or_else(|| read_file(path), Ok)?;
                // The client's parser needs the final line break.
                options.credentials(&format!("{}\n", content.expose())).map_err(|_| {
                    invalid(format!("credentials_file: {} does not hold a user JWT and seed", path.display()))
                })?
            }
        })
    }
}

fn read_file(path: &Path) -> Result<Secret, Error> {
    Secret::from_file(path).map_err(|error| invalid(format!("credentials_file: {error}")))
}
