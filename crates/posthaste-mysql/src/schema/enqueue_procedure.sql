-- Enqueues a message and selects its id, or NULL if the idempotency key was already used.
--
-- It is a procedure because creating a function needs SUPER while binary logging is on. It serves both payload layouts.
-- Its tables are unqualified, which in a routine means the routine's own database, so a copy writes to the copied outbox.
CREATE PROCEDURE {procedure}(
    event_type      LONGTEXT CHARACTER SET utf8mb4,
    payload         LONGBLOB,
    aggregate_type  LONGTEXT CHARACTER SET utf8mb4,
    aggregate_id    LONGTEXT CHARACTER SET utf8mb4,
    headers         LONGTEXT CHARACTER SET utf8mb4,
    content_type    LONGTEXT CHARACTER SET utf8mb4,
    idempotency_key LONGBLOB,
    delay_seconds   DOUBLE)
MODIFIES SQL DATA SQL SECURITY INVOKER COMMENT 'posthaste'
BEGIN
    DECLARE micros BIGINT DEFAULT TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6));
    -- A UUID v7 whose first three digits after the version hold the microseconds. MariaDB 10.6 has no RANDOM_BYTES.
    DECLARE new_id CHAR(32) CHARACTER SET ascii DEFAULT LOWER(CONCAT(
        LPAD(HEX(micros DIV 1000), 12, '0'), '7', LPAD(HEX(micros MOD 1000 * 4), 3, '0'),
        '8', LEFT(SHA2(CONCAT(UUID(), RAND()), 256), 15)));
    DECLARE is_tombstone BOOLEAN DEFAULT payload IS NULL;
    DECLARE owns_transaction BOOLEAN DEFAULT FALSE;
    DECLARE payload_text LONGTEXT CHARACTER SET utf8mb4;
    DECLARE due_at DATETIME(6);
    DECLARE problem VARCHAR(128);
    DECLARE callers_insert_id BIGINT UNSIGNED DEFAULT LAST_INSERT_ID();

    SET payload = COALESCE(payload, 'null'), aggregate_type = COALESCE(aggregate_type, ''),
        aggregate_id = COALESCE(aggregate_id, ''), headers = NULLIF(headers, 'null'),
        idempotency_key = NULLIF(idempotency_key, '');
    SET problem = CASE
        WHEN COALESCE(CHAR_LENGTH(event_type), 0) NOT BETWEEN 1 AND 128 THEN 'event_type must have 1 to 128 characters'
        WHEN CHAR_LENGTH(aggregate_type) > 128 THEN 'aggregate_type is longer than 128 characters'
        WHEN CHAR_LENGTH(aggregate_id) > 128 THEN 'aggregate_id is longer than 128 characters'
        WHEN LENGTH(aggregate_id) > 0 AND LENGTH(aggregate_type) = 0 THEN 'an aggregate_id needs an aggregate_type'
        WHEN headers IS NOT NULL AND NOT JSON_VALID(headers) THEN 'headers must be valid JSON'
        WHEN JSON_TYPE(headers) <> 'OBJECT' THEN 'headers must be a JSON object'
        WHEN CHAR_LENGTH(content_type) > 128 THEN 'content_type is longer than 128 characters'
        WHEN LENGTH(idempotency_key) > 255 THEN 'idempotency_key is longer than 255 bytes'
        WHEN delay_seconds > 3660 * 86400 THEN 'delay_seconds is longer than ten years: pass a duration, not a timestamp'
    END;
    IF problem IS NOT NULL THEN
        SIGNAL SQLSTATE '22023' SET MESSAGE_TEXT = problem;
    END IF;
    IF delay_seconds > 0 THEN
        SET due_at = UTC_TIMESTAMP(6) + INTERVAL CAST(delay_seconds * 1000000 AS SIGNED) MICROSECOND;
    END IF;
    BEGIN
        -- The payload is not UTF-8.
        DECLARE CONTINUE HANDLER FOR 1300, 1366 SET payload_text = NULL;
        SET payload_text = payload;
    END;

    -- A CALL is not atomic. A key that outlived a refused message would make the next attempt look like a duplicate.
    IF idempotency_key IS NOT NULL THEN
        BEGIN
            -- Outside a transaction, a savepoint disappears at once.
            DECLARE CONTINUE HANDLER FOR 1305 SET owns_transaction = TRUE;
            SAVEPOINT posthaste_enqueue;
            RELEASE SAVEPOINT posthaste_enqueue;
        END;
        IF owns_transaction THEN
            START TRANSACTION;
        END IF;
        SAVEPOINT posthaste_enqueue;
    END IF;
    BEGIN
        DECLARE EXIT HANDLER FOR SQLEXCEPTION
        BEGIN
            IF owns_transaction THEN
                ROLLBACK AND NO CHAIN NO RELEASE;
            ELSEIF idempotency_key IS NOT NULL THEN
                BEGIN
                    -- A deadlock has already rolled everything back.
                    DECLARE CONTINUE HANDLER FOR 1305 BEGIN END;
                    ROLLBACK TO SAVEPOINT posthaste_enqueue;
                END;
            END IF;
            RESIGNAL;
        END;
        IF idempotency_key IS NOT NULL THEN
            BEGIN
                DECLARE CONTINUE HANDLER FOR 1062 SET new_id = NULL;
                INSERT INTO {outbox_key} (idempotency_key) VALUES (idempotency_key);
            END;
        END IF;
        -- A JSON column refuses a binary string, whatever it holds.
        IF new_id IS NOT NULL AND CAST(payload_text AS BINARY) = payload THEN
            INSERT INTO {outbox} (id, event_type, payload, tombstone, aggregate_type, aggregate_id, headers, content_type,
                                  idempotency_key, next_attempt_at)
            VALUES (UNHEX(new_id), event_type, payload_text, is_tombstone, aggregate_type, aggregate_id, headers,
                    content_type, idempotency_key, due_at);
        ELSEIF new_id IS NOT NULL THEN
            INSERT INTO {outbox} (id, event_type, payload, aggregate_type, aggregate_id, headers, content_type,
                                  idempotency_key, next_attempt_at)
            VALUES (UNHEX(new_id), event_type, payload, aggregate_type, aggregate_id, headers, content_type,
                    idempotency_key, due_at);
        END IF;
    END;
    -- The outbox's sequence has replaced it.
    DO LAST_INSERT_ID(callers_insert_id);
    IF owns_transaction THEN
        COMMIT AND NO CHAIN NO RELEASE;
    END IF;
    SELECT INSERT(INSERT(INSERT(INSERT(new_id, 21, 0, '-'), 17, 0, '-'), 13, 0, '-'), 9, 0, '-') AS id;
END
