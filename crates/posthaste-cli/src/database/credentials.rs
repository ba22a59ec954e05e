//! Database credentials that can change while a command runs.

use std::path::PathBuf;
use std::str::FromStr;

use posthaste_connect::command::SecretCommand;
use posthaste_connect::pool::{Login, PasswordProvider};

/// Where new connections get their URL and password.
#[derive(Debug, Clone, Default)]
pub(crate) struct Credentials {
    /// The file that the URL was read from. `None` if the URL came from elsewhere.
    pub(crate) url_file: Option<PathBuf>,
    pub(crate) password_command: Option<PasswordCommand>,
}

impl Credentials {
    pub(crate) fn password_provider(&self) -> Option<PasswordProvider> {
        let command = self.password_command.clone()?;
        let identity = command.expose().to_owned();
        Some(PasswordProvider::per_login(move |login| command.clone().run(login)).identified_by(&identity))
    }
}

/// A shell command that prints the database password.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PasswordCommand(SecretCommand);

impl PasswordCommand {
    /// The command itself, to pass on to a child process.
    pub(crate) fn expose(&self) -> &str {
        self.0.expose()
    }

    async fn run(self, Login { host, port, user, .. }: Login) -> Result<String, String> {
        let variables = [
            ("POSTHASTE_LOGIN_HOST", &*host),
            ("POSTHASTE_LOGIN_PORT", &port.to_string()),
            ("POSTHASTE_LOGIN_USER", &user),
        ];
        Ok(self.0.run(&variables).await?.expose().to_owned())
    }
}

impl FromStr for PasswordCommand {
    type Err = String;

    fn from_str(command: &str) -> Result<Self, String> {
        SecretCommand::new("the password command", command).map(Self)
    }
}
