//! Counts the rows of the outbox that a server reads.

use crate::support::{Engine, Fixture, until};

/// The rows that are read during a call. SQLite does not count them, so there it is 0.
pub(super) fn rows_read(db: &Fixture, command: impl FnOnce()) -> usize {
    let before = total(db);
    command();
    total(db) - before
}

fn total(db: &Fixture) -> usize {
    let mut client = db.connect();
    let query = match db.engine {
        Engine::Sqlite => return 0,
        Engine::Postgres => {
            // A server process reports its statistics when it ends.
            let others = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()";
            until("the other connections have ended", || client.value(others) == "0");

            // Before PostgreSQL 15, a collector publishes the reports later, in their order. An ANALYZE follows them as a marker.
            // The marker must be a table's counter, because those of a database can be published before those of its tables.
            let marker = "SELECT pg_stat_get_analyze_count('pg_language'::regclass)";
            let previous = client.value(marker);
            client.execute("ANALYZE pg_language");
            until("the statistics are current", || client.value(marker) != previous);

            "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_user_tables WHERE relname = 'outbox'"
        }
        Engine::MySql => {
            "SELECT COUNT_FETCH FROM performance_schema.table_io_waits_summary_by_table \
             WHERE OBJECT_SCHEMA = DATABASE() AND OBJECT_NAME = 'outbox'"
        }
        Engine::MariaDb => {
            client.execute("SET GLOBAL userstat = 1");
            "SELECT COALESCE(SUM(ROWS_READ), 0) FROM information_schema.TABLE_STATISTICS \
             WHERE TABLE_SCHEMA = DATABASE() AND TABLE_NAME = 'outbox'"
        }
    };
    client.value(query).parse().unwrap()
}
