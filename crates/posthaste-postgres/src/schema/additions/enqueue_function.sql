-- Enqueues a message and returns its id, or NULL if the idempotency key was already used.
--
-- It runs with the caller's privileges. It generates the id itself, because RETURNING would need SELECT on the outbox.
-- anycompatible accepts an aggregate id of any type, and treats an untyped one as text.
CREATE OR REPLACE FUNCTION {outbox_enqueue}(
    event_type text, payload {payload_type},
    aggregate_type text DEFAULT NULL, aggregate_id anycompatible DEFAULT NULL::text, headers jsonb DEFAULT NULL,
    content_type text DEFAULT NULL, idempotency_key text DEFAULT NULL, delay interval DEFAULT NULL)
RETURNS uuid LANGUAGE plpgsql AS $enqueue$
DECLARE
    -- A UUID v7: a random UUID with the time in its first 48 bits, and the version changed from 4 to 7.
    new_id uuid := overlay(overlay(replace(gen_random_uuid()::text, '-', '') PLACING '7' FROM 13)
        PLACING lpad(to_hex(floor(date_part('epoch', clock_timestamp()) * 1000)::bigint), 12, '0') FROM 1)::uuid;
    problem text := CASE
        WHEN coalesce(char_length(event_type), 0) NOT BETWEEN 1 AND 128 THEN 'event_type must have 1 to 128 characters'
        WHEN char_length(content_type) > 128 THEN 'content_type is longer than 128 characters'
        WHEN octet_length(convert_to(idempotency_key, 'UTF8')) > 255 THEN 'idempotency_key is longer than 255 bytes'
        WHEN delay > interval '3660 days' THEN 'delay is longer than ten years; pass a duration, not a timestamp'
    END;
    due_at timestamptz := CASE WHEN delay > interval '0' THEN clock_timestamp() + delay END;
    stack text;
    is_in_place boolean;
    installation text;
    installed_as name[];
    called name[];
    routine name;
    home name;
    homes name[];
    tables text[];
    new_keys bigint;
BEGIN
    IF problem IS NOT NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = problem;
    END IF;
    aggregate_type := coalesce(aggregate_type, '');
    headers := coalesce(nullif(headers, 'null'), jsonb_build_object());
    idempotency_key := nullif(idempotency_key, '');

{locate}

    IF is_in_place THEN
        IF idempotency_key IS NOT NULL THEN
            INSERT INTO {outbox_key} (key) VALUES (idempotency_key) ON CONFLICT DO NOTHING;
            IF NOT FOUND THEN
                RETURN NULL;
            END IF;
        END IF;
        INSERT INTO {outbox} (id, event_type, payload, aggregate_type, aggregate_id, headers, content_type, idempotency_key,
                              next_attempt_at)
        VALUES (new_id, event_type, {payload}, aggregate_type, coalesce(aggregate_id::text, ''), headers,
                {content_type}, idempotency_key, due_at);
        PERFORM pg_notify({channel}, '') FROM {outbox_wake} WHERE idle;
        RETURN new_id;
    END IF;

    -- The function was moved or renamed. Until it is installed again, these statements are planned at every call.
    IF routine = installed_as[2] THEN
        tables := ARRAY[(parse_ident({text:outbox}))[2], (parse_ident({text:outbox_key}))[2], (parse_ident({text:outbox_wake}))[2]];
    ELSIF routine ~ '_enqueue$' THEN
        tables := ARRAY[left(routine, -8), left(routine, -7) || 'key', left(routine, -7) || 'wake'];
    END IF;
    IF home IS NULL OR tables IS NULL THEN
        RAISE object_not_in_prerequisite_state
            USING MESSAGE = format('%I was renamed or copied and cannot find its outbox; run `posthaste migrate`', routine);
    END IF;
    IF idempotency_key IS NOT NULL THEN
        EXECUTE format('INSERT INTO %I.%I (key) VALUES ($1) ON CONFLICT DO NOTHING', home, tables[2]) USING idempotency_key;
        GET DIAGNOSTICS new_keys = ROW_COUNT;
        IF new_keys = 0 THEN
            RETURN NULL;
        END IF;
    END IF;
    EXECUTE format('INSERT INTO %I.%I (id, event_type, payload, aggregate_type, aggregate_id, headers, content_type,
                    idempotency_key, next_attempt_at) VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9)', home, tables[1])
    USING new_id, event_type, {payload}, aggregate_type, coalesce(aggregate_id::text, ''), headers,
          {content_type}, idempotency_key, due_at;
    EXECUTE format('SELECT pg_notify($1::name, '''') FROM %I.%I WHERE idle', home, tables[3]) USING home || '.' || tables[1];
    RETURN new_id;
END
$enqueue$;
