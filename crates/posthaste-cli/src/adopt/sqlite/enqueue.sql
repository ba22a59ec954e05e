-- An INSERT into this view enqueues one row of the adopted table, for the trigger and for the import. No value makes it fail:
-- one that does not fit its column is replaced, and kept in the header x-outbox-adopted, from which the relay restores it.
-- SQLite has no hash function, so a long key is ordered by its two ends. length and substr stop at a NUL character.
DROP VIEW IF EXISTS {enqueue};

CREATE VIEW {enqueue} (state, message_id, event_type, aggregate_type, aggregate_id, payload, content_type, headers, columns,
                       due_at, created_at, attempts, last_error)
AS SELECT NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL WHERE 0;

CREATE TRIGGER {enqueue} INSTEAD OF INSERT ON {enqueue} WHEN NEW.state <> 1
BEGIN
    INSERT INTO {outbox} (event_type, aggregate_type, aggregate_id, payload, content_type, idempotency_key, headers, status,
                          attempts, next_attempt_at, last_error, created_at)
    SELECT event_type, aggregate_type, aggregate_id, NEW.payload, content_type, message_id,
           json_set(CASE WHEN is_object THEN NEW.headers ELSE '{}' END, '$."x-outbox-adopted"', json_patch('{}', json_object(
               'from', {from},
               'event_type', nullif(coalesce(NEW.event_type, ''), event_type),
               'aggregate_type', nullif(coalesce(NEW.aggregate_type, ''), aggregate_type),
               'aggregate_id', nullif(NEW.aggregate_id, aggregate_id),
               'content_type', nullif(NEW.content_type, coalesce(content_type, '')),
               'message_id', nullif(NEW.message_id, coalesce(message_id, '')),
               'headers', CASE WHEN NOT is_object AND trim(NEW.headers) NOT IN ('', 'null') THEN NEW.headers END,
               'columns', NEW.columns))),
           NEW.state,
           CASE WHEN NEW.state = -1 THEN min(max(CAST(coalesce(NEW.attempts, 0) AS INTEGER), 0), 1000000) ELSE 0 END,
           CASE WHEN NEW.state = 0 AND NEW.due_at > now THEN NEW.due_at END,
           CASE WHEN NEW.state = -1 THEN coalesce(substr(NEW.last_error, 1, 1024), 'dead in the adopted table') END,
           CASE WHEN NEW.created_at BETWEEN 0 AND now THEN NEW.created_at ELSE now END
    FROM (SELECT
        coalesce(nullif(substr(NEW.event_type, 1, 128), ''), {from}) AS event_type,
        coalesce(nullif(substr(NEW.aggregate_type, 1, 128), ''), CASE WHEN NEW.aggregate_id <> '' THEN {from} ELSE '' END)
            AS aggregate_type,
        CASE WHEN length(NEW.aggregate_id) > 128 THEN substr(NEW.aggregate_id, 1, 64) || substr(NEW.aggregate_id, -64)
             WHEN instr(NEW.aggregate_id, char(0)) THEN substr(hex(NEW.aggregate_id), -128)
             ELSE coalesce(NEW.aggregate_id, '') END AS aggregate_id,
        nullif(substr(NEW.content_type, 1, 128), '') AS content_type,
        CASE WHEN length(CAST(NEW.message_id AS BLOB)) BETWEEN 1 AND 255 AND NOT instr(NEW.message_id, char(0))
             THEN NEW.message_id END AS message_id,
        CASE WHEN json_valid(NEW.headers) AND NOT instr(NEW.headers, char(0))
             THEN json_type(NEW.headers) = 'object' AND json_type(NEW.headers, '$."x-outbox-adopted"') IS NULL
             ELSE 0 END AS is_object,
        CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) AS now
        -- OFFSET keeps the subquery from being flattened, which would repeat its expressions.
        LIMIT 1 OFFSET 0);
END;
