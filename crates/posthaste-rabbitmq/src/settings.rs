//! Validated options.

use std::time::Duration;

use lapin::types::ShortString;
use lapin::uri::AMQPUri;
use posthaste::Glob;
use posthaste_connect::addresses::AddressOrder;
use posthaste_connect::{Overrides, Template, Tls};

use crate::header_properties::HeaderProperty;
use crate::topology::Topology;

pub(crate) struct Settings {
    /// The login and the vhost, with the first host.
    pub(crate) uri: AMQPUri,
    /// The name and port of each host.
    pub(crate) hosts: Vec<(String, u16)>,
    pub(crate) address_order: AddressOrder,
    pub(crate) tls: Option<Tls>,
    pub(crate) exchange: ShortString,
    pub(crate) routing_key: Template,
    pub(crate) mandatory: bool,
    pub(crate) allow_unroutable: Vec<Glob>,
    pub(crate) persistent: bool,
    pub(crate) header_properties: Vec<HeaderProperty>,
    pub(crate) typed_headers: bool,
    pub(crate) overrides: Overrides,
    pub(crate) channels: u16,
    pub(crate) connect_timeout: Duration,
    pub(crate) publish_timeout: Duration,
    pub(crate) reconnect_max: Duration,
    pub(crate) connection_name: String,
    pub(crate) declare: Option<Topology>,
}

impl Settings {
    /// `host:port` of each host.
    pub(crate) fn servers(&self) -> Vec<String> {
        self.hosts.iter().map(|(name, port)| format!("{name}:{port}")).collect()
    }

    /// Whether a message of this type fails if no binding matches.
    pub(crate) fn is_mandatory(&self, event_type: &str) -> bool {
        self.mandatory && !self.allow_unroutable.iter().any(|pattern| pattern.matches(event_type))
    }
}
