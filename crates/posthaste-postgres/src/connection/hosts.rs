//! The servers that a connection string lists, and which of them are acceptable.

use std::net::IpAddr;

use posthaste::Error;
use posthaste_connect::{Parameters, invalid};

/// One entry of the host list.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Server {
    /// A host name, an IP address, or the directory of a Unix socket.
    pub(crate) host: String,
    /// `hostaddr`: where to connect, without resolving `host`.
    pub(crate) address: Option<IpAddr>,
    pub(crate) port: u16,
}

impl Server {
    /// Takes `host`, `hostaddr` and `port`. The result is never empty.
    pub(crate) fn list(parameters: &mut Parameters) -> Result<Vec<Self>, Error> {
        let lists = ["host", "hostaddr", "port"].map(|name| parameters.take(name));
        let [hosts, addresses, ports] = lists
            .each_ref()
            .map(|list| list.iter().flat_map(|list| list.split(',')).map(str::trim).collect::<Vec<_>>());
        let count = hosts.len().max(addresses.len()).max(1);
        if !hosts.is_empty() && !addresses.is_empty() && hosts.len() != addresses.len() {
            return Err(invalid("host and hostaddr must have the same number of entries"));
        }
        if ports.len() > 1 && ports.len() != count {
            return Err(invalid("port must have one entry, or one for each host"));
        }

        let server = |n: usize| {
            let host = hosts.get(n).unwrap_or(&"");
            let address = addresses.get(n).unwrap_or(&"");
            let port = ports.get(n).or(ports.first()).unwrap_or(&"");
            Self::parse(host, address, port)
        };
        (0..count).map(server).collect()
    }

    fn parse(host: &str, address: &str, port: &str) -> Result<Self, Error> {
        let has_address = !address.is_empty();
        let uses_address = host.is_empty() || (has_address && host.starts_with('/'));
        let host = if uses_address { address } else { host };
        if host.is_empty() {
            return Err(invalid(
                "it names no host; write postgres://user@host/database, add ?host=/var/run/postgresql for a Unix \
                 socket, or set PGHOST",
            ));
        }

        if !has_address && !host.starts_with('/') && host.contains([';', '=']) {
            return Err(invalid(
                "its host has a semicolon or an equals sign; separate keywords with spaces, or write \
                 postgres://user@host/database",
            ));
        }

        let address = has_address.then(|| address.parse()).transpose();
        let address = address.map_err(|_| invalid("hostaddr must be an IP address"))?;
        let port =
            if port.is_empty() { 5432 } else { port.parse().map_err(|_| invalid("its port is invalid"))? };
        Ok(Self { host: host.to_owned(), address, port })
    }

    pub(crate) fn is_socket(&self) -> bool {
        cfg!(unix) && self.host.starts_with('/')
    }

    pub(crate) fn is_local(&self) -> bool {
        match self.address.or_else(|| self.host.parse().ok()) {
            Some(address) => address.is_loopback(),
            None => self.is_socket() || self.host == "localhost",
        }
    }
}

/// The value of `target_session_attrs`.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct SessionAttrs {
    /// A query that returns true on a matching server. Without one, every server matches.
    pub(super) query: Option<&'static str>,
    /// Whether any server is acceptable if none matches.
    pub(super) is_preference: bool,
}

impl SessionAttrs {
    pub(crate) fn take(parameters: &mut Parameters) -> Result<Self, Error> {
        let require = |query| Self { query: Some(query), is_preference: false };
        let primary = require("SELECT NOT pg_catalog.pg_is_in_recovery()");
        let standby = require("SELECT pg_catalog.pg_is_in_recovery()");
        let choices = [
            ("any", Self::default()),
            ("read-write", require("SELECT pg_catalog.current_setting('transaction_read_only') = 'off'")),
            ("read-only", require("SELECT pg_catalog.current_setting('transaction_read_only') = 'on'")),
            ("primary", primary),
            ("standby", standby),
            ("prefer-primary", Self { is_preference: true, ..primary }),
            ("prefer-standby", Self { is_preference: true, ..standby }),
        ];
        Ok(parameters.take_choice("target_session_attrs", &choices)?.unwrap_or_default())
    }
}
