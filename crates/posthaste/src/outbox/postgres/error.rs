//! Classifies PostgreSQL errors by SQLSTATE, never by message.

use crate::error::{Error, ErrorKind};
use crate::outbox::failure::{DriverError, ErrorCode, Origin, WITHHELD};

/// Classifies a driver error. `operation` is a phrase such as "settling", and `grants` names the privileges it needs.
///
/// **Audience:** Posthaste's own crates.
pub fn postgres_error(operation: &str, grants: &str, error: DriverError) -> Error {
    error.into_error(operation, |error| describe(error, grants))
}

/// The error for a write that a trigger refused, whatever SQLSTATE it chose.
pub fn postgres_trigger_error(operation: &str, error: DriverError) -> Error {
    error.into_error(operation, |error| {
        let code = if let ErrorCode::SqlState(code) = &error.code { code } else { "unknown" };
        let text = format!("a trigger refused the change (SQLSTATE {code}{}; {WITHHELD})", names(error));
        (ErrorKind::Database, text)
    })
}

fn describe(error: &DriverError, grants: &str) -> (ErrorKind, String) {
    match &error.code {
        ErrorCode::Connection => (ErrorKind::Unavailable, error.message.clone()),
        ErrorCode::SqlState(code) => describe_state(code, error, grants),
        _ => (ErrorKind::Database, error.message.clone()),
    }
}

/// Whether the server's message can contain only names and settings. Data exceptions quote values, for example.
fn is_safe_to_show(code: &str, origin: Origin) -> bool {
    let classes = ["08", "0A", "25", "26", "28", "2B", "3D", "3F", "40", "42", "53", "54", "55", "57", "58"];
    match origin {
        Origin::Server => classes.iter().any(|class| code.starts_with(class)),
        Origin::Function => code == "42501",
        Origin::Raised => false,
    }
}

/// The constraint, table, column and function that the server named, each after a comma.
fn names(error: &DriverError) -> String {
    let constraint = error.constraint.as_ref().map(|name| format!(", constraint {name}"));
    constraint.unwrap_or_default() + &error.location
}

fn describe_state(code: &str, error: &DriverError, grants: &str) -> (ErrorKind, String) {
    use ErrorKind as Kind;
    let text = |text: &str| text.to_owned();
    let cause = format!("SQLSTATE {code}{}", names(error));
    let is_safe = is_safe_to_show(code, error.origin);
    let message = if is_safe { error.message.clone() } else { format!("{cause}; {WITHHELD}") };
    match code {
        "42P01" | "3F000" => {
            (Kind::NotMigrated, format!("a table is missing ({message}); run `posthaste migrate`"))
        }
        "42703" | "42883" | "42704" => (
            Kind::NotMigrated,
            format!("the tables have a different schema version ({message}); run `posthaste migrate`"),
        ),
        "42501" => {
            (Kind::PermissionDenied, format!("{message}; this requires {grants}, see docs/postgres.md"))
        }
        "28P01" | "28000" => (Kind::PermissionDenied, format!("the server refused the user ({message})")),
        "3D000" => (Kind::InvalidInput, format!("{message}; create it, or name another one in the URL")),
        "25006" => (Kind::ReadOnly, text("the server is read-only; it may have become a standby")),
        // A standby refuses to start a read-write transaction.
        "0A000" => (
            Kind::ReadOnly,
            format!("the server refused the statement ({message}); it may have become a standby"),
        ),
        "40001" | "40P01" => {
            (Kind::Conflict, text("the transaction conflicted with another one; retry it from the start"))
        }
        "25P02" => (Kind::Database, text("an earlier statement of this transaction failed; roll it back")),
        "25P01" => (Kind::InvalidInput, text("no transaction is open on this connection; begin one first")),
        "23514" => {
            let constraint = error.constraint.as_deref().unwrap_or("a table constraint");
            let location = &error.location;
            (Kind::InvalidMessage, format!("a value violates {constraint} (SQLSTATE {code}{location})"))
        }
        "57014" => (Kind::Unavailable, text("the statement timed out")),
        "55P03" => (Kind::Unavailable, text("a lock was not granted in time")),
        "53300" => (Kind::Unavailable, text("the server has too many connections")),
        "53100" => (Kind::Unavailable, text("the server's disk is full")),
        "54000" | "53200" => {
            (Kind::Unavailable, format!("the server is out of memory or disk space ({message})"))
        }
        // The time between two statements exceeded the limit, because the network or the client is slow.
        "25P03" => (Kind::Unavailable, text("the server ended an idle transaction")),
        code if ["08", "57P", "53", "58"].iter().any(|class| code.starts_with(class)) => {
            (Kind::Unavailable, format!("the server is unavailable ({message})"))
        }
        _ if error.origin == Origin::Raised => {
            (Kind::Database, format!("a trigger refused the change ({message})"))
        }
        "23502" => (Kind::Database, format!("a value violates a not-null constraint ({cause})")),
        "23503" => (Kind::Database, format!("the change violates a foreign key ({cause})")),
        "23505" => (Kind::Database, format!("a value violates a unique constraint ({cause})")),
        code if code.starts_with("22") => (Kind::Database, format!("a value is invalid ({message})")),
        code if is_safe => (Kind::Database, format!("the server reported an error ({code}: {message})")),
        _ => (Kind::Database, format!("the server reported an error ({message})")),
    }
}
