//! The SQL function `<table>_enqueue`, for producers in other languages.

use posthaste::Error;
use posthaste::dialect::checks::Routine;
use posthaste::dialect::{PostgresTable, quote};
use posthaste::internal::schema::{LISTING, foreign_routine};
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Row};

use crate::connection::Purpose;
use crate::error::Failure;
use crate::schema::lock::MigrationLock;
use crate::schema::routine::routine_state;
use crate::table::Table;
use crate::table::sql::dollar_quote;

const FIND_OVERLOADS: &str = include_str!("find_enqueue_function.sql");
/// A cast to `bytea` would interpret backslashes.
const AS_UTF8: &str = "convert_to(payload::text, 'UTF8')";
const JSON_BY_DEFAULT: &str = "coalesce(content_type, 'application/json')";

/// Each payload type, its default, and the expressions for the stored payload and content type. PostgreSQL chooses
/// `text` for an untyped argument. Only that overload has a default, so that a call without a payload is not ambiguous.
const OVERLOADS: [(Type, &str, &str, &str); 4] = [
    (Type::BYTEA, "", "payload", "content_type"),
    (Type::TEXT, " DEFAULT NULL", AS_UTF8, "content_type"),
    (Type::JSON, "", AS_UTF8, JSON_BY_DEFAULT),
    (Type::JSONB, "", AS_UTF8, JSON_BY_DEFAULT),
];

/// The script that installs all overloads.
pub(crate) fn sql(table: &PostgresTable) -> String {
    // Each overload is complete, because a call from one to another would be resolved by name.
    let overloads = OVERLOADS.map(|(payload_type, default, payload, content_type)| {
        let (text, any) = (&Type::TEXT, &Type::ANYCOMPATIBLE);
        let arguments = [text, &payload_type, text, any, &Type::JSONB, text, text, &Type::INTERVAL];
        include_str!("enqueue_function.sql")
            .replace("{payload_type}", &format!("{}{default}", payload_type.name()))
            .replace("{argument_types}", &arguments.map(|it| it.oid().to_string()).join(" "))
            .replace("{payload}", payload)
            .replace("{content_type}", content_type)
    });
    let template = format!("{}\n{}", overloads.join("\n"), include_str!("enqueue_installation.sql"))
        .replace("$enqueue$", &dollar_quote("enqueue", &table.to_string()));
    table.fill_names(&template, 0)
}

pub(super) async fn is_applied(table: &Table) -> Result<bool, Error> {
    let session = table.session(Purpose::Other, LISTING).await?;
    let state = session.within(state(table, session.client())).await;
    session.finish(state).map(works).map_err(|failure| failure.into_error(LISTING, "SELECT on pg_proc"))
}

/// Installs, repairs or updates the function. Returns `false` if it worked already.
pub(super) async fn apply(table: &Table, lock: MigrationLock) -> Result<bool, Error> {
    let added = async {
        let session = table.connections().session(Purpose::Other, lock.session_limit()).await?;
        // After an error the session is dropped, which rolls its transaction back.
        let added = session.within(create_overloads(table, lock, session.client())).await?;
        session.finish(Ok(added))
    };
    added.await.map_err(|failure| {
        let table = table.name();
        let operation = format!("creating the function {}", table.qualified("enqueue"));
        failure.into_error(&operation, &format!("CREATE on the schema {}", quote(table.schema())))
    })
}

async fn create_overloads(table: &Table, lock: MigrationLock, client: &Client) -> Result<bool, Failure> {
    lock.begin(client).await?;
    let state = state(table, client).await?;
    // More overloads could capture the calls of the user's function, or make them ambiguous.
    if state == Routine::Foreign {
        return Err(foreign_routine(&table.name().qualified("enqueue")).into());
    }
    if state != Routine::Current {
        let created = client.batch_execute(&sql(table.name())).await;
        // The role may not own the function. That is no error if the installed one works: COMMIT rolls back.
        if !works(state) {
            created?;
        }
    }
    client.batch_execute("COMMIT").await?;
    Ok(!works(state))
}

pub(crate) async fn state(table: &Table, client: &Client) -> Result<Routine, Failure> {
    let (schema, name) = (table.name().schema(), table.name().derived("enqueue"));
    let rows = client.query_typed(FIND_OVERLOADS, &[(&schema, Type::TEXT), (&name, Type::TEXT)]).await?;
    let states: Vec<_> =
        rows.iter().filter(|row| row.get("is_overload")).map(|row| overload_state(table, row)).collect();
    let is_complete = states.len() >= OVERLOADS.len();
    let worst =
        [Routine::Broken, Routine::Moved, Routine::Outdated].into_iter().find(|it| states.contains(it));
    Ok(match worst {
        Some(Routine::Broken) => Routine::Broken,
        _ if !is_complete && rows.len() > states.len() => Routine::Foreign,
        _ if !is_complete => Routine::Missing,
        // Released overloads call each other, so they are updated together or not at all.
        Some(Routine::Outdated) if rows.iter().any(|row| row.get("is_customized")) => Routine::Current,
        _ => worst.unwrap_or(Routine::Current),
    })
}

fn overload_state(table: &Table, row: &Row) -> Routine {
    // Released overloads only call the one for `bytea`.
    let call = format!("RETURN {}(", table.name().qualified("enqueue"));
    let is_wrapper = row.get::<_, &str>("body").contains(&call);
    let target = if is_wrapper { call } else { format!("INSERT INTO {} (", table.name()) };
    routine_state(row, "posthaste installation", &target)
}

fn works(state: Routine) -> bool {
    matches!(state, Routine::Current | Routine::Outdated | Routine::Moved)
}
