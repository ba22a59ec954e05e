-- Enqueues one row of the adopted table, for the trigger and for the import. No value makes it fail: one that does not fit
-- its column is replaced, and kept in the header x-outbox-adopted, from which the relay restores it.
--
-- It runs with the privileges of its caller, which in the trigger is the trigger's definer. With a binary log, the server
-- refuses a function that declares MODIFIES SQL DATA. The declaration has no other effect.
DROP FUNCTION IF EXISTS {enqueue};

CREATE FUNCTION {enqueue}(
    state INT,
    message_id LONGTEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin,
    event_type LONGTEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin,
    aggregate_type LONGTEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin,
    aggregate_id LONGTEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin,
    payload LONGBLOB,
    content_type LONGTEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin,
    headers LONGTEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin,
    column_headers LONGTEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin,
    due_at DATETIME(6), created_at DATETIME(6), attempts DECIMAL(65),
    last_error LONGTEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin)
RETURNS INT NOT DETERMINISTIC READS SQL DATA SQL SECURITY INVOKER COMMENT 'posthaste'
BEGIN
    DECLARE original, payload_text, stored_text, zone LONGTEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;
    DECLARE micros BIGINT DEFAULT TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6));
    DECLARE is_tombstone BOOLEAN DEFAULT payload IS NULL;
    DECLARE is_object BOOLEAN DEFAULT FALSE;
    IF state = 1 THEN
        RETURN 0;
    END IF;
    SET original = JSON_OBJECT('from', {from}), event_type = COALESCE(event_type, ''),
        aggregate_type = COALESCE(aggregate_type, ''), aggregate_id = COALESCE(aggregate_id, ''),
        payload = COALESCE(payload, 'null');
    IF headers IS NULL OR TRIM(headers) IN ('', 'null', '{}') THEN
        SET headers = '{}';
    ELSE
        BEGIN
            -- Invalid or too deeply nested.
            DECLARE CONTINUE HANDLER FOR SQLEXCEPTION SET is_object = FALSE;
            SET is_object = JSON_VALID(headers) AND JSON_TYPE(headers) = 'OBJECT'
                AND NOT JSON_CONTAINS_PATH(headers, 'one', '$."x-outbox-adopted"');
        END;
        IF is_object IS NOT TRUE THEN
            SET original = JSON_SET(original, '$.headers', headers), headers = '{}';
        END IF;
    END IF;
    IF column_headers IS NOT NULL THEN
        SET original = JSON_SET(original, '$.columns', column_headers);
    END IF;
    IF CHAR_LENGTH(event_type) NOT BETWEEN 1 AND 128 THEN
        SET original = JSON_SET(original, '$.event_type', event_type),
            event_type = IF(LENGTH(event_type) = 0, {from}, LEFT(event_type, 128));
    END IF;
    IF CHAR_LENGTH(aggregate_type) > 128 OR LENGTH(aggregate_type) = 0 AND LENGTH(aggregate_id) > 0 THEN
        SET original = JSON_SET(original, '$.aggregate_type', aggregate_type),
            aggregate_type = IF(LENGTH(aggregate_type) = 0, {from}, LEFT(aggregate_type, 128));
    END IF;
    IF CHAR_LENGTH(aggregate_id) > 128 THEN
        SET original = JSON_SET(original, '$.aggregate_id', aggregate_id),
            aggregate_id = CONCAT(LEFT(aggregate_id, 64), SHA2(aggregate_id, 256));
    END IF;
    IF CHAR_LENGTH(content_type) > 128 THEN
        SET original = JSON_SET(original, '$.content_type', content_type), content_type = NULL;
    END IF;
    IF LENGTH(message_id) > 255 THEN
        SET original = JSON_SET(original, '$.message_id', message_id), message_id = NULL;
    END IF;
    IF {is_json} THEN
        BEGIN
            DECLARE CONTINUE HANDLER FOR SQLEXCEPTION SET stored_text = NULL;
            SET payload_text = CONVERT(payload USING utf8mb4);
            SET stored_text = IF(JSON_VALID(payload_text), {normalized}, NULL);
        END;
        -- The JSON column refuses or changes this payload.
        IF NOT CAST(stored_text AS BINARY) <=> payload THEN
            SET original = JSON_SET(original, '$.payload', IF(LENGTH(payload) < @@max_allowed_packet * 0.45, HEX(payload), '')),
                stored_text = COALESCE(stored_text, 'null');
            IF LENGTH(payload) >= @@max_allowed_packet * 0.45 THEN
                SET state = -1, original = JSON_REMOVE(original, '$.payload'),
                    last_error = 'the payload is too large for a JSON outbox; do not redrive: it is only in the adopted table';
            END IF;
        END IF;
    END IF;
    SET headers = JSON_SET(headers, '$."x-outbox-adopted"', original);
    IF headers IS NULL OR original IS NULL THEN
        SET state = -1, headers = NULL,
            last_error = 'the headers exceed max_allowed_packet; they are only in the adopted table';
    END IF;
    IF NOT COALESCE(created_at BETWEEN '1970-01-03' AND NOW(6), FALSE) THEN
        SET created_at = NOW(6);
    END IF;
    IF {is_ordered_by_time} THEN
        -- The ids of one statement must ascend. The statement may have begun before the import and waited for it, so its
        -- start time is too early. Local time is ambiguous when daylight saving time ends.
        SET micros = GREATEST(micros, COALESCE(@posthaste_micros, 0) + 1), zone = @@time_zone;
        SET @posthaste_micros = micros, time_zone = '+00:00';
        SET created_at = SYSDATE(6);
    END IF;
    BEGIN
        DECLARE EXIT HANDLER FOR SQLEXCEPTION
        BEGIN
            IF zone IS NOT NULL THEN
                SET time_zone = zone;
            END IF;
            RESIGNAL;
        END;
        INSERT INTO {outbox} (id, event_type, aggregate_type, aggregate_id, payload, tombstone, content_type, headers,
                              idempotency_key, status, attempt_count, next_attempt_at, last_error, created_at, processed_at)
        VALUES (UNHEX(CONCAT(LPAD(HEX(micros DIV 1000), 12, '0'), '7', LPAD(HEX(micros MOD 1000 * 4), 3, '0'),
                             '8', LEFT(SHA2(CONCAT(UUID(), RAND()), 256), 15))),
                event_type, aggregate_type, aggregate_id, {stored_payload}, is_tombstone,
                IF(LENGTH(content_type) > 0, content_type, NULL), headers, IF(LENGTH(message_id) > 0, message_id, NULL), state,
                IF(state = -1, LEAST(GREATEST(COALESCE(attempts, 0), 0), 1000000), 0),
                IF(state = 0 AND due_at > UTC_TIMESTAMP(6), due_at, NULL),
                IF(state = -1, COALESCE(LEFT(last_error, 1024), 'dead in the adopted table'), NULL),
                created_at, IF(state = -1, NOW(6), NULL));
    END;
    IF zone IS NOT NULL THEN
        SET time_zone = zone;
    END IF;
    RETURN 1;
END;
