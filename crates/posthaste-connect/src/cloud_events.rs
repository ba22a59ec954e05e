//! CloudEvents 1.0 attributes for binary content mode.

use std::borrow::Cow;
use std::time::UNIX_EPOCH;

use posthaste::{Error, Record};

use crate::metadata::{Header, aggregate_key};
use crate::{Parameters, invalid};

const DEFAULT_SOURCE: &str = "/posthaste";
/// The Unix time at which RFC 3339 ends.
const YEAR_10000: u64 = 253_402_300_800;

/// Describes records as CloudEvents. Each publisher adds its binding's prefix and the content type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CloudEvents {
    source: String,
}

impl CloudEvents {
    /// Uses `source`, such as `/shop/orders` or `urn:shop`, as every event's `source` attribute.
    ///
    /// # Errors
    /// It is empty, or has a character that a URI reference cannot contain.
    pub fn new(source: impl Into<String>) -> Result<Self, Error> {
        let source = source.into();
        if source.is_empty() || source.contains(|c: char| !c.is_ascii_graphic() || "\"<>\\^`{|}".contains(c))
        {
            return Err(invalid("cloudevents_source must be a URI reference, such as /shop/orders"));
        }
        Ok(Self { source })
    }

    /// Takes the settings `cloudevents` and `cloudevents_source`. A source alone enables CloudEvents.
    ///
    /// # Errors
    /// A value is invalid.
    pub fn take_from(parameters: &mut Parameters) -> Result<Option<Self>, Error> {
        let source = parameters.take("cloudevents_source");
        let choices = [("true", true), ("false", false), ("binary", true), ("1", true), ("0", false)];
        let is_enabled = parameters.take_choice("cloudevents", &choices)?.unwrap_or(source.is_some());
        is_enabled.then(|| Self::new(source.as_deref().unwrap_or(DEFAULT_SOURCE))).transpose()
    }

    /// The attributes of a record other than `datacontenttype`, without prefix or encoding.
    pub fn attributes<'a>(&'a self, record: &'a Record) -> Vec<Header<'a>> {
        let mut attributes = vec![
            ("specversion", Cow::Borrowed("1.0")),
            ("id", record.message_id().into()),
            ("source", self.source.as_str().into()),
            ("type", record.event_type.as_str().into()),
        ];
        if record.enqueued_at.duration_since(UNIX_EPOCH).is_ok_and(|time| time.as_secs() < YEAR_10000) {
            attributes
                .push(("time", humantime::format_rfc3339_millis(record.enqueued_at).to_string().into()));
        }
        if let Some(key) = record.key() {
            attributes.push(("subject", key.aggregate_id().into()));
            attributes.extend(aggregate_key(record).map(|key| ("partitionkey", key.into())));
        }
        for name in ["traceparent", "tracestate"] {
            attributes.extend(record.headers.get(name).map(|value| (name, value.as_str().into())));
        }
        attributes
    }
}
