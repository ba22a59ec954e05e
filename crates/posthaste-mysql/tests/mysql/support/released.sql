-- The outbox table as the first release created it, with 64 lanes.
CREATE TABLE IF NOT EXISTS `outbox` (
    id              BINARY(16)    NOT NULL,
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
    next_attempt_at DATETIME(6) NULL,
    parked BOOLEAN NOT NULL DEFAULT FALSE,
    tombstone BOOLEAN NOT NULL DEFAULT FALSE,
    content_type VARCHAR(128) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NULL,
    idempotency_key VARBINARY(255) NULL,
    lane SMALLINT UNSIGNED GENERATED ALWAYS AS (IF(OCTET_LENGTH(aggregate_id) = 0, CRC32(id), CRC32(aggregate_id) + 31 * CRC32(aggregate_type)) MOD 64) STORED,
    held_key BIGINT UNSIGNED GENERATED ALWAYS AS (IF(OCTET_LENGTH(aggregate_id) > 0 AND ((status = 0 AND next_attempt_at IS NOT NULL) OR (status = -1 AND parked)), CRC32(aggregate_id) + 31 * CRC32(aggregate_type), NULL)) STORED,
    PRIMARY KEY (id, created_ts),
    KEY idx_status_id (status, id),
    KEY posthaste_ready (status, lane, next_attempt_at, created_at, id),
    KEY posthaste_held (held_key, created_at, id)
) ENGINE=InnoDB ROW_FORMAT=REDUNDANT;
