//! Validated options.

use std::time::Duration;

use lapin::types::ShortString;
use lapin::uri::AMQPUri;
use posthaste_connect::{Overrides, Template, Tls};

use crate::header_properties::HeaderProperty;
use crate::topology::Topology;

pub(crate) struct Settings {
    pub(crate) uri: AMQPUri,
    pub(crate) tls: Option<Tls>,
    pub(crate) exchange: ShortString,
    pub(crate) routing_key: Template,
    pub(crate) mandatory: bool,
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
