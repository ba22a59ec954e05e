//! Where a destination would send a record, for `posthaste config route`. A preview needs no secret and opens no connection.

use std::sync::Arc;

use posthaste::{PublishError, Record};

use crate::parameters::same;
use crate::{Overrides, Parameters, is_secret_name};

/// The part of an address that is a webhook's URL.
pub const URL: &str = "url";
/// The part of an address that lists a broker's hosts.
pub const SERVER: &str = "server";

/// The settings for logins and TLS whose names suggest neither a secret nor a file.
const LOGIN_SETTINGS: [&str; 9] = [
    "user",
    "access_key_id",
    "client_cert",
    "client_key",
    "tls",
    "tls_first",
    "handshake_first",
    "verify",
    "server_name_indication",
];

/// The parts of an address, without secrets. A part that a setting determines has the name of that setting.
pub type Address = Vec<(&'static str, String)>;

type Locate = dyn Fn(Arc<Record>) -> Result<Address, PublishError>;

/// The part of a publisher that maps a record to its address.
pub struct Preview {
    overrides: Overrides,
    locate: Box<Locate>,
}

impl Preview {
    /// `locate` gets the record with the overrides applied. It must build the message with the publisher's own code.
    pub fn new(
        overrides: Overrides,
        locate: impl Fn(Arc<Record>) -> Result<Address, PublishError> + 'static,
    ) -> Self {
        Self { overrides, locate: Box::new(locate) }
    }

    /// The address of a record, and its message id if the destination changes that.
    ///
    /// # Errors
    /// The publisher would reject the record.
    pub fn address(&self, record: &Arc<Record>) -> Result<Address, PublishError> {
        let published = self.overrides.apply(record.clone())?;
        let message_id = published.message_id();

        let mut address = (self.locate)(published)?;
        if message_id != record.message_id() {
            address.push(("message_id", message_id));
        }
        Ok(address)
    }
}

/// Removes the settings for logins, TLS and proxies, and all that name a file. Headers stay, because they can be templates.
pub fn remove_credentials(parameters: &mut Parameters) {
    parameters.take_matching(|name| {
        let is_login = name.starts_with("oauth_") || LOGIN_SETTINGS.iter().any(|known| same(known, name));
        let is_file = name.to_ascii_lowercase().ends_with("file");
        (is_login || is_file || is_secret_name(name)) && !name.starts_with("headers.")
    });
}
