-- Accepts a UUID or an integer as the idempotency key, and calls the overload for a text key with the caller's privileges.
--
-- The type of event_type is a domain over varchar that every database has. PostgreSQL prefers text to it, so it chooses this
-- overload only if the key is not text. With text there, a call without a key would be ambiguous.
CREATE OR REPLACE FUNCTION {outbox_enqueue}(
    event_type information_schema.character_data, payload {payload_type},
    aggregate_type text DEFAULT NULL, aggregate_id anycompatible DEFAULT NULL::text, headers jsonb DEFAULT NULL,
    content_type text DEFAULT NULL, idempotency_key anyelement DEFAULT NULL::uuid, delay interval DEFAULT NULL)
RETURNS uuid LANGUAGE plpgsql AS $enqueue$
DECLARE
    new_id uuid;
    stack text;
    is_in_place boolean;
    installation text;
    installed_as name[];
    called name[];
    routine name;
    home name;
    homes name[];
BEGIN
    IF pg_typeof(idempotency_key) = 'text'::regtype THEN
        RAISE undefined_function
            USING MESSAGE = format('an overload of %I is missing; run `posthaste migrate`', {installed_name});
    END IF;
    -- A delay in the key's position would make messages look like duplicates. Checking the text also admits domains.
    IF idempotency_key::text !~ '^(-?[0-9]+|[0-9a-f]+(-[0-9a-f]+)(-[0-9a-f]+)(-[0-9a-f]+)(-[0-9a-f]+))$' THEN
        RAISE invalid_parameter_value
            USING MESSAGE = format('idempotency_key must be text, a UUID or an integer, not %s', pg_typeof(idempotency_key));
    END IF;

{locate}

    IF is_in_place THEN
        RETURN {outbox_enqueue}(event_type::text, payload, aggregate_type, aggregate_id, headers, content_type,
                                idempotency_key::text, delay);
    END IF;
    IF home IS NULL THEN
        RAISE object_not_in_prerequisite_state
            USING MESSAGE = format('%I was renamed or copied and cannot find its outbox; run `posthaste migrate`', routine);
    END IF;
    EXECUTE format('SELECT %I.%I($1, $2, $3, $4, $5, $6, $7, $8)', home, routine) INTO new_id
    USING event_type::text, payload, aggregate_type, aggregate_id, headers, content_type, idempotency_key::text, delay;
    RETURN new_id;
END
$enqueue$;
