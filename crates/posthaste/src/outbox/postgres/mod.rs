//! Enqueue and inbox statements for PostgreSQL.

mod arrays;
mod error;
mod table;

use std::borrow::Cow;
use std::sync::Arc;

pub use error::{postgres_error, postgres_trigger_error};

pub use table::{PostgresTable, literal, quote};

use super::batch::{
    ChunkLimits, RELEASE, ROLL_BACK, SAVEPOINT, check_duplicates, chunks, duplicate_id, duplicate_key,
    headers_json,
};
use super::due::{POSTGRES_LATEST, due_micros};
use super::failure::DriverError;
use super::script::{Io, Step, Value};
use super::trace::TraceContext;
use crate::error::Error;
use crate::message::Message;

const CHUNK: ChunkLimits = ChunkLimits { messages: 5_000, bytes: 8 * 1024 * 1024 };

/// The statements for one table.
#[derive(Debug)]
pub(super) struct Sql {
    table: PostgresTable,
    enqueue: Arc<str>,
    enqueue_key: Arc<str>,
    enqueue_all: Arc<str>,
    enqueue_all_keys: Arc<str>,
    forget_key: Arc<str>,
    first_time: Arc<str>,
}

/// The named enqueue statements, for tests of their query plans.
///
/// **Audience:** Posthaste's own crates.
///
/// # Errors
/// As [`PostgresTable::parse`].
pub fn postgres_statements(table: &str) -> Result<[(&'static str, Arc<str>); 6], Error> {
    Ok(Sql::new(table)?.all())
}

impl Sql {
    pub(super) fn new(name: &str) -> Result<Self, Error> {
        let table = PostgresTable::parse(name)?;
        let fill = |template: &str| table.fill(template, 0).into();
        Ok(Self {
            enqueue: fill(include_str!("enqueue.sql")),
            enqueue_key: fill(include_str!("enqueue_key.sql")),
            enqueue_all: fill(include_str!("enqueue_all.sql")),
            enqueue_all_keys: fill(include_str!("enqueue_all_keys.sql")),
            forget_key: fill(include_str!("forget_key.sql")),
            first_time: fill(include_str!("first_time.sql")),
            table,
        })
    }

    fn all(&self) -> [(&'static str, Arc<str>); 6] {
        [
            ("enqueue", self.enqueue.clone()),
            ("enqueue_key", self.enqueue_key.clone()),
            ("enqueue_all", self.enqueue_all.clone()),
            ("enqueue_all_keys", self.enqueue_all_keys.clone()),
            ("forget_key", self.forget_key.clone()),
            ("first_time", self.first_time.clone()),
        ]
    }

    /// The statements worth preparing on a long-lived connection.
    #[cfg(feature = "tokio-postgres-0_7")]
    pub(crate) fn hot(&self) -> [Arc<str>; 3] {
        [&self.enqueue, &self.enqueue_key, &self.first_time].map(Arc::clone)
    }

    pub(super) async fn enqueue<'a>(
        &'a self,
        io: &Io<'a>,
        message: &'a Message,
        trace: &TraceContext,
    ) -> Result<(), Error> {
        let values = values(message, trace)?;
        let Some(key) = message.idempotency_key_str() else {
            let answer = io.run(Step::new(&self.enqueue, values, &["messages"])).await;
            let inserted = answer.map_err(|error| self.error(error))?.count(0);
            return if inserted == 1 { Ok(()) } else { Err(duplicate_id(Some(message))) };
        };
        let answer = io.run(Step::new(&self.enqueue_key, values, &["messages", "keys"])).await;
        let answer = answer.map_err(|error| self.error(error))?;
        match (answer.count(0), answer.count(1)) {
            (1, _) => return Ok(()),
            (_, 0) => return Err(duplicate_key(Some(key))),
            _ => {}
        }
        // The key was new but the id was not, so release the key.
        let forget = Step::new(&self.forget_key, vec![Value::text(key)], &[]);
        let grants = || format!("SELECT and DELETE on {}", self.table.qualified("key"));
        io.run(forget)
            .await
            .map_err(|error| postgres_error("deleting an idempotency key", &grants(), error))?;
        Err(duplicate_id(Some(message)))
    }

    pub(super) async fn enqueue_all<'a>(
        &'a self,
        io: &Io<'a>,
        messages: &'a [Message],
        trace: &TraceContext,
    ) -> Result<(), Error> {
        check_duplicates(messages)?;
        // The savepoint is sent together with the first statement.
        let mut savepoint = Some(SAVEPOINT.into());
        for chunk in chunks(messages, CHUNK) {
            let duplicate = self.enqueue_chunk(io, chunk, trace, savepoint.take()).await?;
            if let Some(duplicate) = duplicate {
                self.plain(io, ROLL_BACK).await?;
                self.plain(io, RELEASE).await?;
                return Err(duplicate);
            }
        }
        self.plain(io, RELEASE).await
    }

    /// Inserts a chunk. Returns `Ok(Some(error))` if it has a duplicate id or key, in which case it must be rolled
    /// back.
    async fn enqueue_chunk<'a>(
        &'a self,
        io: &Io<'a>,
        chunk: &'a [Message],
        trace: &TraceContext,
        savepoint: Option<Arc<str>>,
    ) -> Result<Option<Error>, Error> {
        let keys = chunk.iter().filter(|message| message.idempotency_key_str().is_some()).count();
        let sql = if keys > 0 { &self.enqueue_all_keys } else { &self.enqueue_all };
        let step = Step::new(sql, arrays::values(chunk, trace, keys > 0)?, &["messages", "keys"]);
        match io.run(step.before(savepoint)).await {
            Ok(answer) if answer.count(0) == chunk.len() => Ok(None),
            Ok(answer) if answer.count(1) < keys => Ok(Some(duplicate_key(None))),
            Ok(_) => Ok(Some(duplicate_id(None))),
            Err(error) if error.is_duplicate() => Ok(Some(duplicate_id(None))),
            Err(error) => Err(self.error(error)),
        }
    }

    pub(super) async fn first_time<'a>(
        &self,
        io: &Io<'a>,
        consumer: &'a str,
        id: &str,
    ) -> Result<bool, Error> {
        let values = vec![Value::text(consumer), Value::text(id.to_owned())];
        let answer = io.run(Step::new(&self.first_time, values, &["first_time"])).await;
        let grants = || format!("INSERT on {}", self.table.qualified("inbox"));
        let answer =
            answer.map_err(|error| postgres_error("recording a message in the inbox", &grants(), error))?;
        Ok(answer.row.is_some())
    }

    async fn plain(&self, io: &Io<'_>, sql: &str) -> Result<(), Error> {
        io.run(Step::plain(sql)).await.map(drop).map_err(|error| self.error(error))
    }

    fn error(&self, error: DriverError) -> Error {
        let (key, wake) = (self.table.qualified("key"), self.table.qualified("wake"));
        let grants = format!("INSERT on {} and {key} and SELECT on {wake}", self.table);
        postgres_error("enqueueing", &grants, error)
    }
}

/// The parameters of `enqueue.sql` or `enqueue_key.sql`.
fn values<'a>(message: &'a Message, trace: &TraceContext) -> Result<Vec<Value<'a>>, Error> {
    let (delay, at) = due_micros(message.due(), POSTGRES_LATEST);
    let mut values = vec![
        Value::text(message.id().to_string()),
        Value::text(message.event_type()),
        Value::text(message.aggregate_type()),
        Value::text(message.aggregate_id()),
        Value::Bytes(message.payload_bytes().map(|payload| Cow::Borrowed(&payload[..]))),
        Value::Text(message.content_type_str().map(Cow::Borrowed)),
        Value::text(headers_json(message, trace)?),
        Value::Integer(Some(delay)),
        Value::Integer(at),
    ];
    values.extend(message.idempotency_key_str().map(Value::text));
    Ok(values)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_statement_has_placeholders_or_comments_left() {
        let sql = Sql::new("app.events").unwrap();
        for (_, sql) in sql.all() {
            assert!(!sql.contains(['{', '}']), "a placeholder is left: {sql}");
            assert!(!sql.contains("--") && sql.contains("\"app\".\"events"), "{sql}");
        }
    }
}
