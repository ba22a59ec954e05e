//! The schema of velmie/outbox.

use super::Server;

/// The `CREATE TABLE` statement from its documentation.
pub fn table(payload: &str, is_scheduled: bool, is_partitioned: bool, server: Server) -> String {
    // MariaDB allows no generated column in a primary key, so it uses a default instead.
    let (created_ts, key) = match server {
        Server::MySql => (
            "created_ts BIGINT GENERATED ALWAYS AS (CONV(SUBSTR(HEX(id), 1, 12), 16, 10) DIV 1000) STORED",
            "PRIMARY KEY (id, created_ts)",
        ),
        Server::MariaDb => (
            "created_ts BIGINT NOT NULL DEFAULT (CONV(SUBSTR(HEX(id), 1, 12), 16, 10) DIV 1000)",
            "PRIMARY KEY (id, created_ts)",
        ),
    };
    let scheduled = if is_scheduled { "next_attempt_at DATETIME(6) NULL," } else { "" };
    let index =
        if is_scheduled { ", INDEX idx_status_next_attempt_id (status, next_attempt_at, id)" } else { "" };
    let partitions = if is_partitioned {
        "PARTITION BY RANGE (created_ts) (PARTITION p2020 VALUES LESS THAN (1600000000), \
         PARTITION pmax VALUES LESS THAN (MAXVALUE))"
    } else {
        ""
    };
    format!(
        "CREATE TABLE outbox (id BINARY(16) NOT NULL, aggregate_type VARCHAR(128) NOT NULL, \
         aggregate_id VARCHAR(128) NOT NULL, event_type VARCHAR(128) NOT NULL, payload {payload} NOT NULL, \
         headers JSON NULL, status SMALLINT NOT NULL DEFAULT 0, attempt_count INT NOT NULL DEFAULT 0, \
         last_error VARCHAR(1024) NULL, created_at TIMESTAMP(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6), \
         updated_at TIMESTAMP(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6) ON UPDATE CURRENT_TIMESTAMP(6), \
         processed_at TIMESTAMP(6) NULL, {created_ts}, {scheduled} {key}, INDEX idx_status_id (status, id){index}) \
         ENGINE=InnoDB {partitions}"
    )
}
