//! The SQL function `<table>_enqueue`, for producers in other languages.

use posthaste::dialect::quote;
use posthaste::{Addition, Error, ErrorKind};
use tokio_postgres::Client;
use tokio_postgres::types::Type;

use crate::connection::Use;
use crate::error::Failure;
use crate::store::{Inner, PostgresStore};

const FOUND: &str = include_str!("sql/enqueue_function_found.sql");
const OPTIONAL_PARAMETERS: &str = "\
    aggregate_type text DEFAULT NULL, aggregate_id anycompatible DEFAULT NULL::text, headers jsonb DEFAULT NULL,
    content_type text DEFAULT NULL, idempotency_key text DEFAULT NULL, delay interval DEFAULT NULL";
const JSON_BY_DEFAULT: &str = "coalesce(content_type, 'application/json')";

/// The payload types other than `bytea`, with their content types. PostgreSQL chooses `text` for an untyped argument. Only
/// that overload has a default, so that a call without a payload is not ambiguous.
const OVERLOADS: [(&str, &str); 3] =
    [("text DEFAULT NULL", "content_type"), ("json", JSON_BY_DEFAULT), ("jsonb", JSON_BY_DEFAULT)];

impl PostgresStore {
    /// The SQL that creates the function `<table>_enqueue`, for other migration tools.
    /// [`migration_sql`](posthaste::Admin::migration_sql) does not include it.
    pub fn enqueue_function_sql(&self) -> String {
        self.0.enqueue_function_sql()
    }
}

impl Inner {
    fn enqueue_function_sql(&self) -> String {
        let overloads = OVERLOADS.map(|(payload_type, content_type)| {
            include_str!("sql/enqueue_overload.sql")
                .replace("{payload_type}", payload_type)
                .replace("{content_type}", content_type)
        });
        let mut delimiter = "$enqueue$".to_owned();
        while self.table.to_string().contains(&delimiter) {
            delimiter.insert(1, '_');
        }
        let template = format!("{}\n{}", include_str!("sql/enqueue_function.sql"), overloads.join("\n"))
            .replace("{optional_parameters}", OPTIONAL_PARAMETERS)
            .replace("$enqueue$", &delimiter);
        self.table.fill_names(&template, self.options.lanes)
    }

    pub(crate) async fn enqueue_function(&self) -> Result<Addition, Error> {
        let doing = "listing schema additions";
        let session = self.session(Use::Other, doing).await?;
        let found = session.within(self.count_overloads(session.client())).await;
        let found = session.done(found).map_err(|failure| failure.into_error(doing, "SELECT on pg_proc"))?;
        Ok(Addition::new(Addition::ENQUEUE_FUNCTION, found.is_complete()))
    }

    /// Returns `false` if the function already exists.
    pub(crate) async fn add_enqueue_function(&self) -> Result<bool, Error> {
        let added = async {
            let limit = self.options.migration_timeout.saturating_mul(3);
            let session = self.connections.session(Use::Other, limit).await?;
            // After an error the session is dropped, which rolls its transaction back.
            let added = session.within(self.create_overloads(session.client())).await?;
            session.done(Ok(added))
        };
        added.await.map_err(|failure| {
            let doing = format!("creating the function {}", self.table.qualified("enqueue"));
            failure.into_error(&doing, &format!("CREATE on the schema {}", quote(self.table.schema())))
        })
    }

    async fn create_overloads(&self, client: &Client) -> Result<bool, Failure> {
        self.begin_migration(client).await?;
        let found = self.count_overloads(client).await?;
        if !found.is_complete() {
            // More overloads could capture the calls of the user's function, or make them ambiguous.
            if found.foreign > 0 {
                let text = format!(
                    "{} exists and was not created by posthaste; rename it, then run `posthaste migrate`",
                    self.table.qualified("enqueue")
                );
                return Err(Error::new(ErrorKind::ForeignTable, text).into());
            }
            client.batch_execute(&self.enqueue_function_sql()).await?;
        }
        client.batch_execute("COMMIT").await?;
        Ok(!found.is_complete())
    }

    async fn count_overloads(&self, client: &Client) -> Result<Overloads, Failure> {
        let (schema, name) = (self.table.schema(), self.table.derived("enqueue"));
        let rows = client.query_typed(FOUND, &[(&schema, Type::TEXT), (&name, Type::TEXT)]).await?;
        let ours = rows.iter().filter(|row| row.get("ours")).count();
        Ok(Overloads { ours, foreign: rows.len() - ours })
    }
}

/// The routines that have the function's name.
struct Overloads {
    ours: usize,
    foreign: usize,
}

impl Overloads {
    fn is_complete(&self) -> bool {
        self.ours > OVERLOADS.len()
    }
}
