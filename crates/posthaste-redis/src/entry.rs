//! Maps a record to an `XADD` command.

use std::sync::Arc;

use posthaste::{PublishError, Record};
use posthaste_connect::metadata;
use redis::{Arg, Cmd, FromRedisValue, Value};

use crate::RedisOptions;

const PAYLOAD: &str = "payload";

pub(crate) struct Entry {
    pub(crate) record: Arc<Record>,
    pub(crate) stream: String,
    pub(crate) command: Cmd,
}

impl Entry {
    pub(crate) fn new(record: Arc<Record>, options: &RedisOptions) -> Result<Self, PublishError> {
        let record = options.overrides.apply(record)?;
        metadata::check_reserved(&record, |name| name == PAYLOAD)?;
        let stream = options.stream.render(&record)?;
        if stream.is_empty() {
            return Err(PublishError::rejected("the stream name is empty"));
        }

        let mut command = Cmd::with_capacity(24 + 2 * record.headers.len(), record.size() + 256);
        begin_xadd(&mut command, &stream, options);
        command.arg("*");
        for (name, value) in metadata::headers(&record).chain(metadata::content_type(&record)) {
            command.arg(name).arg(&*value);
        }
        command.arg(&record.headers);
        if let Some(payload) = &record.payload {
            command.arg(PAYLOAD).arg(&payload[..]);
        }

        let entry = Self { record, stream, command };
        entry.check_size("max_message_bytes", options.max_message_bytes)?;
        Ok(entry)
    }

    /// An upper bound for the size of the encoded command.
    pub(crate) fn size(&self) -> usize {
        const FRAMING: usize = 16;
        let size = |arg: Arg<&[u8]>| if let Arg::Simple(bytes) = arg { bytes.len() + FRAMING } else { 0 };
        self.command.args_iter().map(size).sum()
    }

    /// Rejects an entry that exceeds the limit called `setting`.
    pub(crate) fn check_size(&self, setting: &str, limit: usize) -> Result<(), PublishError> {
        let size = self.size();
        if size > limit {
            let reason = format!("message too large: {size} bytes, but {setting} is {limit}");
            return Err(PublishError::rejected(reason));
        }
        Ok(())
    }
}

/// Writes the arguments of `XADD` that precede the entry id.
pub(crate) fn begin_xadd(command: &mut Cmd, stream: &str, options: &RedisOptions) {
    command.arg("XADD").arg(stream);
    if !options.create_stream {
        command.arg("NOMKSTREAM");
    }
    if let Some(maxlen) = options.maxlen {
        command.arg("MAXLEN").arg(options.maxlen_approximate.then_some("~")).arg(maxlen.get());
    }
}

/// Whether a reply is an entry id, such as `1767225600000-0`.
pub(crate) fn is_entry_id(reply: &Value) -> bool {
    let is_number = |text: &str| text.parse::<u64>().is_ok();
    let id = String::from_redis_value_ref(reply).unwrap_or_default();
    id.split_once('-').is_some_and(|(time, sequence)| is_number(time) && is_number(sequence))
}
