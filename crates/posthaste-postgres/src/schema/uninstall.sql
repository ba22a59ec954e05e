-- One statement, so that a client that continues after an error cannot drop a part. Without CASCADE, an object of the
-- user's that depends on the outbox makes it fail. Partitions, indexes and triggers go with their table.
DO $uninstall$
BEGIN
    IF to_regclass({text:outbox}) IS NOT NULL AND to_regclass({text:outbox_lane}) IS NULL THEN
        RAISE EXCEPTION 'a table has the name of the outbox, but is not a Posthaste outbox';
    END IF;
    -- The trigger of an adopted table would make its INSERTs fail.
    IF to_regclass({text:outbox_adopted}) IS NOT NULL THEN
        RAISE EXCEPTION 'a table is adopted, so run posthaste adopt with the undo option first';
    END IF;
    DROP TABLE IF EXISTS {outbox}, {outbox_lane}, {outbox_relay}, {outbox_destination},
        {outbox_key}, {outbox_inbox}, {outbox_wake}, {outbox_migrations};
    DROP FUNCTION IF EXISTS {outbox_call}(), {outbox_lane_of}(uuid, text, text, text, jsonb),
        {outbox_enqueue}(text, bytea, text, anycompatible, jsonb, text, text, interval),
        {outbox_enqueue}(text, text, text, anycompatible, jsonb, text, text, interval),
        {outbox_enqueue}(text, json, text, anycompatible, jsonb, text, text, interval),
        {outbox_enqueue}(text, jsonb, text, anycompatible, jsonb, text, text, interval),
        {outbox_enqueue}(information_schema.character_data, bytea, text, anycompatible, jsonb, text, anyelement, interval),
        {outbox_enqueue}(information_schema.character_data, text, text, anycompatible, jsonb, text, anyelement, interval),
        {outbox_enqueue}(information_schema.character_data, json, text, anycompatible, jsonb, text, anyelement, interval),
        {outbox_enqueue}(information_schema.character_data, jsonb, text, anycompatible, jsonb, text, anyelement, interval);
END
$uninstall$;
