-- Enqueues a message and returns its id, or NULL if the idempotency key was already used.
--
-- It runs with the caller's privileges. It generates the id itself, because RETURNING would need SELECT on the outbox.
-- anycompatible accepts an aggregate id of any type, and treats an untyped one as text.
CREATE OR REPLACE FUNCTION {outbox_enqueue}(
    event_type text, payload bytea,
    {optional_parameters})
RETURNS uuid LANGUAGE plpgsql AS $enqueue$
DECLARE
    -- A UUID v7: a random UUID with the time in its first 48 bits, and the version changed from 4 to 7.
    new_id uuid := overlay(overlay(replace(gen_random_uuid()::text, '-', '') PLACING '7' FROM 13)
        PLACING lpad(to_hex(floor(extract(epoch FROM clock_timestamp()) * 1000)::bigint), 12, '0') FROM 1)::uuid;
    problem text := CASE
        WHEN coalesce(char_length(event_type), 0) NOT BETWEEN 1 AND 128 THEN 'event_type must have 1 to 128 characters'
        WHEN char_length(content_type) > 128 THEN 'content_type is longer than 128 characters'
        WHEN octet_length(convert_to(idempotency_key, 'UTF8')) > 255 THEN 'idempotency_key is longer than 255 bytes'
        WHEN delay > interval '3660 days' THEN 'delay is longer than ten years; pass a duration, not a timestamp'
    END;
BEGIN
    IF problem IS NOT NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = problem;
    END IF;
    IF idempotency_key <> '' THEN
        INSERT INTO {outbox_key} (key) VALUES (idempotency_key) ON CONFLICT DO NOTHING;
        IF NOT FOUND THEN
            RETURN NULL;
        END IF;
    END IF;
    INSERT INTO {outbox} (id, event_type, payload, aggregate_type, aggregate_id, headers, content_type, idempotency_key,
                          next_attempt_at)
    VALUES (new_id, event_type, payload, coalesce(aggregate_type, ''), coalesce(aggregate_id::text, ''),
            coalesce(nullif(headers, 'null'), jsonb_build_object()), content_type, nullif(idempotency_key, ''),
            CASE WHEN delay > interval '0' THEN clock_timestamp() + delay END);
    PERFORM pg_notify({channel}, '') FROM {outbox_wake} WHERE idle;
    RETURN new_id;
END
$enqueue$;
