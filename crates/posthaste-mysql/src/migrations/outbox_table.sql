-- The messages. An INSERT must give event_type and payload.
--
-- id               A UUID v7. The default has the time in microseconds, a counter and 36 random bits.
-- seq              The order of a key's messages. Rows that share a number are ordered by id.
-- status           0 pending, 1 processed, -1 dead.
-- next_attempt_at  In UTC. A pending row that has it is scheduled, and blocks the later rows of its key.
-- parked           A dead row that has it blocks the later rows of its key.
-- tombstone        The message has no payload, whatever the column holds.
-- processed_at     When the message was processed or dead-lettered.
-- created_ts       The time in the id, in seconds. It is the partition key. MariaDB allows no generated column there.
-- lane             The hash of the key, or of the id if there is no key, modulo the number of lanes.
-- held_key         The hash of the key on rows that block it, otherwise NULL.
--
-- idx_status_id serves lists and purges. The relay reads each lane from posthaste_ready, and looks up blocking rows in
-- posthaste_held. With ROW_FORMAT=REDUNDANT a NULL keeps its space, so a settle updates the row in place.
CREATE TABLE IF NOT EXISTS {outbox} (
    id              BINARY(16)    NOT NULL DEFAULT {new_id},
    aggregate_type  VARCHAR(128)  CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL DEFAULT '',
    aggregate_id    VARCHAR(128)  CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL DEFAULT '',
    event_type      VARCHAR(128)  CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
    payload         {payload}     NOT NULL,
    headers         JSON          NULL,
    status          SMALLINT      NOT NULL DEFAULT 0,
    attempt_count   INT           NOT NULL DEFAULT 0,
    last_error      VARCHAR(1024) CHARACTER SET utf8mb4 NULL,
    created_at      TIMESTAMP(6)  NOT NULL DEFAULT CURRENT_TIMESTAMP(6),
    updated_at      TIMESTAMP(6)  NOT NULL DEFAULT CURRENT_TIMESTAMP(6) ON UPDATE CURRENT_TIMESTAMP(6),
    processed_at    TIMESTAMP(6)  NULL,
    created_ts      BIGINT        /*!80000 GENERATED ALWAYS AS (CONV(SUBSTR(HEX(id), 1, 12), 16, 10) DIV 1000) STORED */
                                  /*M!100600 NOT NULL DEFAULT (CONV(SUBSTR(HEX(id), 1, 12), 16, 10) DIV 1000) */,
{columns},
    seq             BIGINT        NOT NULL AUTO_INCREMENT,
    PRIMARY KEY (id, created_ts),
    KEY idx_status_id (status, id),
{indexes}
) ENGINE=InnoDB ROW_FORMAT=REDUNDANT{partition};
