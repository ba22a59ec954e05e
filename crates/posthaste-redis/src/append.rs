//! Appends the entries of one stream, so that no entry is written after a refused one of its key.

use std::collections::HashMap;
use std::mem;

use posthaste::{FailureScope, PublishError};
use posthaste_connect::UnroutablePolicy;
use redis::{Pipeline, RedisError, Value};
use tokio::time::{Duration, Instant};

use crate::RedisOptions;
use crate::connection::{Connection, describe, is_key_forbidden};
use crate::entry::{Entry, is_entry_id};

type Results = Vec<Result<(), PublishError>>;

pub(crate) struct Appender<'a> {
    pub(crate) connection: &'a Connection,
    pub(crate) options: &'a RedisOptions,
    pub(crate) unroutable: &'a UnroutablePolicy,
}

impl Appender<'_> {
    /// Sends the commands of the entries. Returns the results of the first ones, as for `BatchOutcome::Each`.
    pub(crate) async fn append(&self, entries: &mut [Entry]) -> Result<Results, PublishError> {
        let previous = previous_of_key(entries);
        let repeats_key = previous.iter().any(Option::is_some);
        if self.connection.has_transactions && repeats_key {
            self.in_transaction(entries).await
        } else {
            Ok(self.in_rounds(entries, &previous).await)
        }
    }

    /// Appends the entries in one transaction and one round trip. No entry is written after a refused one:
    ///
    /// - What can change between two commands (`OOM`, `BUSY`, `LOADING`, `READONLY`, `MOVED`, an ACL) is checked when a
    ///   command is queued and again at `EXEC`, and discards the whole transaction.
    /// - No other command runs during `EXEC`. `WRONGTYPE` and `NOMKSTREAM` therefore refuse every entry of the stream,
    ///   and a stream that runs out of ids refuses every remaining entry.
    /// - The client writes a pipeline in one piece, so no command of another publish gets between `MULTI` and `EXEC`.
    async fn in_transaction(&self, entries: &mut [Entry]) -> Result<Results, PublishError> {
        // `Pipeline::atomic` would hide the replies that say why a transaction was discarded.
        let mut pipeline = Pipeline::with_capacity(entries.len() + 2);
        pipeline.cmd("MULTI");
        for entry in &mut *entries {
            pipeline.add_command(mem::take(&mut entry.command));
        }

        let replies = self.connection.send(pipeline.cmd("EXEC")).await;
        let mut replies = replies.map_err(|error| self.connection.unavailable(&error))?.into_iter();
        let replies = match (replies.next(), replies.next_back()) {
            (Some(Value::Okay), Some(Value::Array(replies))) if replies.len() == entries.len() => replies,
            (Some(Value::Okay), Some(Value::ServerError(abort))) => {
                let refusal = replies.find_map(|reply| reply.extract_error().err());
                let error = refusal.unwrap_or_else(|| cause_of(abort.into()));
                return Err(self.classify(&entries[0], &error));
            }
            // The permission for MULTI has been revoked, so each XADD ran alone. A new connection checks it again.
            (Some(Value::ServerError(_)), _) => {
                self.connection.discard();
                replies.collect()
            }
            _ => return Err(self.connection.unexpected_reply()),
        };
        Ok(entries.iter().zip(replies).map(|(entry, reply)| self.check(entry, reply)).collect())
    }

    /// Appends the entries without a transaction. Each round trip has the next entry of every key whose previous entry
    /// was accepted.
    async fn in_rounds(&self, entries: &mut [Entry], previous: &[Option<usize>]) -> Results {
        // WAIT may need three quarters of the timeout.
        let deadline = Instant::now() + self.options.publish_timeout / 8;
        let mut results: Vec<_> = entries.iter().map(|_| None).collect();
        loop {
            let is_due = |&index: &usize| {
                results[index].is_none()
                    && previous[index].is_none_or(|earlier| matches!(results[earlier], Some(Ok(()))))
            };
            let round: Vec<_> = (0..entries.len()).filter(is_due).collect();
            if round.is_empty() {
                break;
            }
            let is_first_round = results[0].is_none();
            if !is_first_round && Instant::now() >= deadline {
                break;
            }

            let mut pipeline = Pipeline::with_capacity(round.len());
            for &index in &round {
                pipeline.add_command(mem::take(&mut entries[index].command));
            }

            let mut replies = self.connection.send(&pipeline).await.map(Vec::into_iter);
            for index in round {
                results[index] = Some(match replies.as_mut().map(Iterator::next) {
                    Ok(Some(reply)) => self.check(&entries[index], reply),
                    Ok(None) => Err(self.connection.unexpected_reply()),
                    Err(error) => Err(self.connection.unavailable(error)),
                });
            }
        }

        let last_sent = results.iter().rposition(Option::is_some);
        results.truncate(last_sent.map_or(0, |last| last + 1));
        let not_sent = || Err(PublishError::backpressure(Duration::ZERO, "left for the next batch to Redis"));
        results.into_iter().map(|result| result.unwrap_or_else(not_sent)).collect()
    }

    fn check(&self, entry: &Entry, reply: Value) -> Result<(), PublishError> {
        match reply {
            Value::ServerError(error) => Err(self.classify(entry, &error.into())),
            Value::Nil if !self.options.create_stream => {
                Err(self.unroutable(entry, "it does not exist, and create_stream is false"))
            }
            reply if is_entry_id(&reply) => Ok(()),
            _ => Err(self.connection.unexpected_reply()),
        }
    }

    fn classify(&self, entry: &Entry, error: &RedisError) -> PublishError {
        let connection = self.connection;
        let text = describe(error);
        match error.code() {
            Some("OOM" | "BUSY") => {
                connection.discard_if_old();
                PublishError::throttled(None, format!("Redis refuses writes: {text}"))
            }
            // Other streams may be in the slots of this node.
            Some("MOVED" | "ASK" | "CLUSTERDOWN") => {
                connection.unavailable(error).with_scope(FailureScope::Target)
            }
            Some("WRONGTYPE") => self.unroutable(entry, &text),
            _ if is_key_forbidden(error) => self.unroutable(entry, &text),
            Some("ERR") if text.contains("last possible ID") => self.unroutable(entry, &text),
            Some("ERR") if text.contains("invalid bulk length") || text.contains("too large") => {
                connection.discard();
                PublishError::rejected(format!("message too large: {text}"))
            }
            _ => connection.unavailable(error),
        }
    }

    fn unroutable(&self, entry: &Entry, cause: &str) -> PublishError {
        let stream = &entry.stream;
        self.unroutable.error(format!("stream {stream:?}: {cause}"))
    }
}

/// For each entry, the index of the one before it that has the same key.
fn previous_of_key(entries: &[Entry]) -> Vec<Option<usize>> {
    let mut last = HashMap::with_capacity(entries.len());
    let mut previous = Vec::with_capacity(entries.len());
    for (index, entry) in entries.iter().enumerate() {
        let earlier = entry.record.key().and_then(|key| last.insert(key, index));
        previous.push(earlier);
    }
    previous
}

/// The error that an `EXECABORT` quotes if Redis refused `EXEC` itself.
fn cause_of(abort: RedisError) -> RedisError {
    let quoted = abort.detail().and_then(|text| text.strip_prefix("Transaction discarded because of: "));
    let reply = quoted.and_then(|cause| redis::parse_redis_value(format!("-{cause}\r\n").as_bytes()).ok());
    reply.and_then(|reply| reply.extract_error().err()).unwrap_or(abort)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_exec_has_the_code_of_its_cause() {
        for (reason, code) in [(": OOM command not allowed", "OOM"), (" previous errors.", "EXECABORT")] {
            let reply = format!("-EXECABORT Transaction discarded because of{reason}\r\n");
            let abort = redis::parse_redis_value(reply.as_bytes()).unwrap().extract_error().unwrap_err();
            assert_eq!(cause_of(abort).code(), Some(code));
        }
    }
}
