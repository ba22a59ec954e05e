-- Enqueues one row of the adopted table, for the trigger and for the import. No value makes it fail: one that does not fit
-- its column is replaced, and kept in the header x-outbox-adopted, from which the relay restores it.
CREATE OR REPLACE FUNCTION {enqueue}(
    state integer, message_id text, event_type text, aggregate_type text, aggregate_id text, payload bytea,
    content_type text, header_text text, columns text, due_at timestamptz, created_at timestamptz, attempts numeric,
    last_error text)
RETURNS integer LANGUAGE plpgsql AS $posthaste$
DECLARE
    original jsonb := jsonb_build_object('from', {from}::text);
    headers jsonb := jsonb_build_object();
BEGIN
    IF state = 1 THEN
        RETURN 0;
    END IF;
    IF btrim(header_text) NOT IN ('', 'null', '{}') THEN
        BEGIN
            headers := header_text::jsonb;
        EXCEPTION WHEN data_exception OR program_limit_exceeded THEN
            headers := 'null';
        END;
        IF jsonb_typeof(headers) <> 'object' OR jsonb_exists(headers, 'x-outbox-adopted') THEN
            original := original || jsonb_build_object('headers', header_text);
            headers := jsonb_build_object();
        END IF;
    END IF;
    event_type := coalesce(event_type, '');
    aggregate_type := coalesce(aggregate_type, '');
    aggregate_id := coalesce(aggregate_id, '');
    IF columns IS NOT NULL THEN
        original := original || jsonb_build_object('columns', columns::jsonb);
    END IF;
    IF char_length(event_type) NOT BETWEEN 1 AND 128 THEN
        original := original || jsonb_build_object('event_type', event_type);
        event_type := coalesce(nullif(left(event_type, 128), ''), {from});
    END IF;
    IF char_length(aggregate_type) > 128 OR aggregate_type = '' AND aggregate_id <> '' THEN
        original := original || jsonb_build_object('aggregate_type', aggregate_type);
        aggregate_type := coalesce(nullif(left(aggregate_type, 128), ''), {from});
    END IF;
    IF char_length(aggregate_id) > 128 THEN
        original := original || jsonb_build_object('aggregate_id', aggregate_id);
        aggregate_id := left(aggregate_id, 64) || encode(sha256(convert_to(aggregate_id, getdatabaseencoding())), 'hex');
    END IF;
    IF char_length(content_type) > 128 THEN
        original := original || jsonb_build_object('content_type', content_type);
        content_type := NULL;
    END IF;
    IF octet_length(message_id) > 255 THEN
        original := original || jsonb_build_object('message_id', message_id);
        message_id := NULL;
    END IF;
    INSERT INTO {outbox} (event_type, aggregate_type, aggregate_id, payload, content_type, headers, idempotency_key, status,
                          attempts, next_attempt_at, last_error, created_at, processed_at)
    VALUES (event_type, aggregate_type, aggregate_id, payload, nullif(content_type, ''),
            headers || jsonb_build_object('x-outbox-adopted', original), nullif(message_id, ''), state,
            CASE WHEN state = -1 THEN least(greatest(attempts, 0), 1000000) ELSE 0 END,
            CASE WHEN state = 0 AND due_at > clock_timestamp() THEN due_at END,
            CASE WHEN state = -1 THEN coalesce(left(last_error, 1024), 'dead in the adopted table') END,
            CASE WHEN created_at BETWEEN 'epoch' AND statement_timestamp() THEN created_at ELSE statement_timestamp() END,
            CASE WHEN state = -1 THEN statement_timestamp() END);
    -- A transaction that has notified cannot be prepared.
    IF current_setting('max_prepared_transactions') = '0' THEN
        PERFORM pg_notify({channel}, '') FROM {wake} WHERE idle;
    END IF;
    RETURN 1;
END
$posthaste$;
