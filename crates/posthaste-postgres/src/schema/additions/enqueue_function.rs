//! The SQL function `<table>_enqueue`, for producers in other languages.

use posthaste::dialect::checks::Routine;
use posthaste::dialect::quote;
use posthaste::{Addition, Error, ErrorKind};
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Row};

use crate::connection::session::Purpose;
use crate::error::Failure;
use crate::store::handle::{Inner, PostgresStore};
use crate::table::sql::dollar_quote;

const FOUND: &str = include_str!("find_enqueue_function.sql");
/// A cast to `bytea` would interpret backslashes.
const AS_UTF8: &str = "convert_to(payload::text, 'UTF8')";
const JSON_BY_DEFAULT: &str = "coalesce(content_type, 'application/json')";

/// Each payload type, its default, and the expressions for the stored payload and content type. PostgreSQL chooses `text`
/// for an untyped argument. Only that overload has a default, so that a call without a payload is not ambiguous.
const OVERLOADS: [(Type, &str, &str, &str); 4] = [
    (Type::BYTEA, "", "payload", "content_type"),
    (Type::TEXT, " DEFAULT NULL", AS_UTF8, "content_type"),
    (Type::JSON, "", AS_UTF8, JSON_BY_DEFAULT),
    (Type::JSONB, "", AS_UTF8, JSON_BY_DEFAULT),
];

impl PostgresStore {
    /// The SQL that creates the function `<table>_enqueue`, for other migration tools.
    /// [`migration_sql`](posthaste::Admin::migration_sql) does not include it.
    pub fn enqueue_function_sql(&self) -> String {
        self.offline().enqueue_function_sql()
    }
}

impl Inner {
    fn enqueue_function_sql(&self) -> String {
        // Each overload is complete, because a call from one to another would go by name.
        let overloads = OVERLOADS.map(|(payload_type, default, payload, content_type)| {
            let text = || Type::TEXT;
            let arguments = [
                text(),
                payload_type.clone(),
                text(),
                Type::ANYCOMPATIBLE,
                Type::JSONB,
                text(),
                text(),
                Type::INTERVAL,
            ];
            include_str!("enqueue_function.sql")
                .replace("{payload_type}", &format!("{}{default}", payload_type.name()))
                .replace("{argument_types}", &arguments.map(|it| it.oid().to_string()).join(" "))
                .replace("{payload}", payload)
                .replace("{content_type}", content_type)
        });
        let template = format!("{}\n{}", overloads.join("\n"), include_str!("enqueue_installation.sql"))
            .replace("$enqueue$", &dollar_quote("enqueue", &self.table.to_string()));
        self.table.fill_names(&template, self.options.lanes)
    }

    pub(crate) async fn enqueue_function(&self) -> Result<Addition, Error> {
        let operation = "listing schema additions";
        let session = self.session(Purpose::Other, operation).await?;
        let found = session.within(self.enqueue_function_state(session.client())).await;
        let found =
            session.finish(found).map_err(|failure| failure.into_error(operation, "SELECT on pg_proc"))?;
        Ok(Addition::new(Addition::ENQUEUE_FUNCTION, works(found)))
    }

    /// Installs, repairs or updates the function. Returns `false` if it worked already.
    pub(crate) async fn add_enqueue_function(&self) -> Result<bool, Error> {
        let added = async {
            let limit = self.options.migration_timeout.saturating_mul(3);
            let session = self.connections.session(Purpose::Other, limit).await?;
            // After an error the session is dropped, which rolls its transaction back.
            let added = session.within(self.create_overloads(session.client())).await?;
            session.finish(Ok(added))
        };
        added.await.map_err(|failure| {
            let operation = format!("creating the function {}", self.table.qualified("enqueue"));
            failure.into_error(&operation, &format!("CREATE on the schema {}", quote(self.table.schema())))
        })
    }

    async fn create_overloads(&self, client: &Client) -> Result<bool, Failure> {
        self.begin_migration(client).await?;
        let state = self.enqueue_function_state(client).await?;
        // More overloads could capture the calls of the user's function, or make them ambiguous.
        if state == Routine::Foreign {
            let text = format!(
                "{} exists and was not created by posthaste; rename it, then run `posthaste migrate`",
                self.table.qualified("enqueue")
            );
            return Err(Error::new(ErrorKind::ForeignTable, text).into());
        }
        if state != Routine::Current {
            let created = client.batch_execute(&self.enqueue_function_sql()).await;
            // A function that works is no reason to fail a role that does not own it. The COMMIT then rolls back.
            if !works(state) {
                created?;
            }
        }
        client.batch_execute("COMMIT").await?;
        Ok(!works(state))
    }

    pub(crate) async fn enqueue_function_state(&self, client: &Client) -> Result<Routine, Failure> {
        let (schema, name) = (self.table.schema(), self.table.derived("enqueue"));
        let rows = client.query_typed(FOUND, &[(&schema, Type::TEXT), (&name, Type::TEXT)]).await?;
        let states: Vec<_> =
            rows.iter().filter(|row| row.get("ours")).map(|row| self.overload_state(row)).collect();
        let is_complete = states.len() >= OVERLOADS.len();
        Ok(
            match [Routine::Broken, Routine::Moved, Routine::Outdated]
                .into_iter()
                .find(|it| states.contains(it))
            {
                Some(Routine::Broken) => Routine::Broken,
                _ if !is_complete && rows.len() > states.len() => Routine::Foreign,
                _ if !is_complete => Routine::Missing,
                // Released overloads call each other, so they are updated together or not at all.
                Some(Routine::Outdated) if rows.iter().any(|row| row.get("is_customized")) => {
                    Routine::Current
                }
                worst => worst.unwrap_or(Routine::Current),
            },
        )
    }

    fn overload_state(&self, row: &Row) -> Routine {
        // Released overloads only call the one for `bytea`.
        let call = format!("RETURN {}(", self.table.qualified("enqueue"));
        let is_wrapper = row.get::<_, &str>("body").contains(&call);
        let target = if is_wrapper { call } else { format!("INSERT INTO {} (", self.table) };
        routine_state(row, "posthaste installation", &target)
    }
}

/// Judges a function by its body. `marker` occurs in versions that follow a rename, and `target` if it was installed for
/// this outbox.
pub(crate) fn routine_state(row: &Row, marker: &str, target: &str) -> Routine {
    let body: &str = row.get("body");
    match (body.contains(marker), body.contains(target)) {
        (true, true) => Routine::Current,
        (true, false) => Routine::Moved,
        // Replacing it would drop SECURITY DEFINER and SET clauses.
        (false, true) if row.get("is_customized") => Routine::Current,
        (false, true) => Routine::Outdated,
        (false, false) => Routine::Broken,
    }
}

fn works(state: Routine) -> bool {
    matches!(state, Routine::Current | Routine::Outdated | Routine::Moved)
}
