//! The databases under test.

use std::net::SocketAddr;

use crate::support::{Engine, Fixture};

/// The address of an outbox's server.
pub(crate) fn address(fixture: &Fixture) -> String {
    let url = fixture.url();
    let authority = url.split("://").nth(1).unwrap();
    authority.split(['/', '?']).next().unwrap().rsplit('@').next().unwrap().to_owned()
}

/// Like `tagged_url`, through a proxy.
pub(crate) fn proxied_url(fixture: &Fixture, proxy: SocketAddr) -> String {
    tagged_url(fixture).replace(&address(fixture), &proxy.to_string())
}

/// The outbox's URL, with a tag that identifies its sessions.
pub(crate) fn tagged_url(fixture: &Fixture) -> String {
    let url = fixture.url();
    if url.starts_with("postgres:") {
        format!("{url}&application_name={}", fixture.schema().name)
    } else {
        url
    }
}

/// The number of sessions of this outbox's relays and producers.
pub(crate) fn sessions(fixture: &Fixture, database: Engine) -> usize {
    let count = match database {
        Engine::Sqlite => return 0,
        Engine::Postgres => {
            fixture.schema().sql("SELECT count(*) FROM pg_stat_activity WHERE application_name = '{}'")
        }
        Engine::MySql | Engine::MariaDb => {
            let [table, _, db] = session_table(database);
            fixture.mysql().sql(&format!("SELECT count(*) FROM {table} WHERE {db} = '{{}}'"))
        }
    };
    count.parse().unwrap()
}

/// The table that lists sessions, and its id and database columns. MySQL's `information_schema` fails while any session
/// runs a statement that is not valid UTF-8, and MariaDB's `performance_schema` is off by default.
fn session_table(database: Engine) -> [&'static str; 3] {
    match database {
        Engine::MySql => ["performance_schema.threads", "processlist_id", "processlist_db"],
        _ => ["information_schema.processlist", "id", "db"],
    }
}

/// Terminates a random session of this outbox. Returns whether there was one.
pub(crate) fn terminate_session(fixture: &Fixture, database: Engine) -> bool {
    match database {
        Engine::Sqlite => false,
        Engine::Postgres => {
            let sql = "SELECT count(pg_terminate_backend(pid)) FROM (SELECT pid FROM pg_stat_activity \
                       WHERE application_name = '{}' ORDER BY random() LIMIT 1) one";
            fixture.schema().sql(sql) != "0"
        }
        Engine::MySql | Engine::MariaDb => {
            let [table, id, db] = session_table(database);
            let sql = format!("SELECT {id} FROM {table} WHERE {db} = '{{}}' ORDER BY rand() LIMIT 1");
            let session = fixture.mysql().sql(&sql);
            // The session may have ended in the meantime.
            !session.is_empty() && fixture.mysql().try_sql(&format!("KILL {session}")).is_ok()
        }
    }
}

/// Reclaims the space of deleted rows, as PostgreSQL's autovacuum does once a minute.
pub(crate) fn vacuum(fixture: &Fixture, database: Engine) {
    if database == Engine::Postgres {
        fixture.schema().sql("VACUUM (TRUNCATE false) {}.outbox");
    }
}

/// The size of the outbox in bytes.
pub(crate) fn size(fixture: &Fixture, database: Engine) -> u64 {
    let size = match database {
        Engine::Sqlite => {
            let length = |suffix: &str| {
                let path = format!("{}{suffix}", fixture.database().display());
                std::fs::metadata(path).map_or(0, |metadata| metadata.len())
            };
            return length("") + length("-wal");
        }
        Engine::Postgres => fixture.schema().sql(
            "SELECT COALESCE(sum(pg_total_relation_size(oid)), 0) FROM pg_class \
             WHERE relnamespace = '{}'::regnamespace AND relkind = 'r' AND relname LIKE 'outbox%'",
        ),
        Engine::MySql => fixture.mysql().sql(
            "SELECT COALESCE(sum(file_size), 0) FROM information_schema.innodb_tablespaces \
             WHERE name LIKE '{}/outbox%'",
        ),
        Engine::MariaDb => fixture.mysql().sql(
            "SELECT COALESCE(sum(file_size), 0) FROM information_schema.innodb_sys_tablespaces \
             WHERE name LIKE '{}/outbox%'",
        ),
    };
    size.parse().unwrap()
}

/// Whether a `SQLite` write is in progress.
pub(crate) fn is_locked(fixture: &Fixture) -> bool {
    let connection = rusqlite::Connection::open(fixture.database()).unwrap();
    connection.busy_timeout(std::time::Duration::ZERO).unwrap();
    connection.execute_batch("BEGIN IMMEDIATE; ROLLBACK").is_err()
}
