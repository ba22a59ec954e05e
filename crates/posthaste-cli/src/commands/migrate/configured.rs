//! The settings in `[migrate]`.
//!
//! They describe the outbox, and are there at every run. So unlike the options, they are ignored where they do not apply.

use std::mem::take;

use crate::config::Sources;
use crate::database::{DatabaseUrl, SchemaArgs, Target};

#[derive(Debug, Default)]
pub(super) struct Configured {
    pub(super) additions: Vec<String>,
    schema: SchemaArgs,
}

impl Configured {
    /// Takes the values that came from the file out of the parsed options.
    pub(super) fn take(additions: &mut Vec<String>, schema: &mut SchemaArgs, sources: &Sources) -> Self {
        let is_in_file = |option| !sources.is_on_command_line(option);
        let configured = Self {
            additions: if is_in_file("add") { take(additions) } else { Vec::new() },
            schema: SchemaArgs {
                partition: schema.partition.take_if(|_| is_in_file("partition")),
                payload: schema.payload.take_if(|_| is_in_file("payload")),
                lanes: schema.lanes.take_if(|_| is_in_file("lanes")),
                wake_trigger: is_in_file("wake_trigger") && take(&mut schema.wake_trigger),
                inbox_only: false,
            },
        };
        if schema.inbox_only { Self::default() } else { configured }
    }

    /// The target, with those of these settings that its database supports.
    pub(super) fn apply(&self, target: &Target, url: Option<&DatabaseUrl>) -> Target {
        let mut supported = self.schema.clone();
        supported.retain_supported(url);

        let mut target = target.clone();
        let schema = &mut target.settings.schema;
        schema.partition = schema.partition.or(supported.partition);
        schema.payload = schema.payload.or(supported.payload);
        schema.lanes = schema.lanes.or(supported.lanes);
        schema.wake_trigger |= supported.wake_trigger;
        target
    }
}
