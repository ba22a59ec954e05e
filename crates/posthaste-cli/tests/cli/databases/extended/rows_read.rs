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

            // Before PostgreSQL 15, a collector publishes the reports later, in their order. A reset follows them as a marker.
            let last_reset = "SELECT coalesce(stats_reset::text, '') FROM pg_stat_database WHERE datname = current_database()";
            let previous = client.value(last_reset);
            client.execute("SELECT pg_stat_reset_single_table_counters('outbox_lane'::regclass)");
            until("the statistics are current", || client.value(last_reset) != previous);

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
