-- 1: outbox
DO $migration$
BEGIN
IF to_regclass('"public"."outbox_migrations"') IS NOT NULL THEN
    IF EXISTS (SELECT FROM "public"."outbox_migrations" WHERE version = 1) THEN RETURN; END IF;
END IF;

-- The outbox and its side tables.
--
-- Types are plain (smallint states, no enum), there is no extension and no trigger, and everything here needs no more than
-- CREATE on the schema.

-- Which migrations were applied. It also tells an outbox from a table of somebody else's.
CREATE TABLE IF NOT EXISTS "public"."outbox_migrations" (
    version    bigint      NOT NULL PRIMARY KEY,
    name       text        NOT NULL,
    applied_at timestamptz NOT NULL DEFAULT now()
);

-- The lane of a message: the hash of its key, or of its id where it has none. hashtextextended is what hash partitioning is
-- built on, so it is the same in all versions that pg_upgrade leads to, the collation is named so that the hash is that of the
-- bytes.
--
-- It also refuses what breaks a rule, because it is called for every message anyway: a CHECK is read, planned and set up
-- anew by each statement, which took longer than the rest of an INSERT, of a function the session keeps the plan.
CREATE OR REPLACE FUNCTION "public"."outbox_lane_of"(id uuid, event_type text, aggregate_type text, aggregate_id text, headers jsonb)
RETURNS smallint LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE AS $lane$
DECLARE
    rule text;
    hint text;
BEGIN
    IF event_type <> '' AND char_length(event_type) <= 128 AND char_length(aggregate_type) <= 128
        AND char_length(aggregate_id) <= 128 AND (aggregate_id = '' OR aggregate_type <> '')
        AND get_byte(uuid_send(id), 6) >> 4 = 7 AND get_byte(uuid_send(id), 8) >> 6 = 2
        AND jsonb_typeof(headers) = 'object'
    THEN
        RETURN (CASE WHEN aggregate_id = '' THEN uuid_hash_extended(id, 0)
            ELSE hashtextextended(aggregate_id COLLATE "C", hashtextextended(aggregate_type COLLATE "C", 0))
        END & 9223372036854775807) % 64;
    END IF;
    -- A missing value is refused by its column.
    IF num_nulls(id, event_type, aggregate_type, aggregate_id, headers) > 0 THEN
        RETURN 0;
    END IF;
    IF get_byte(uuid_send(id), 6) >> 4 <> 7 OR get_byte(uuid_send(id), 8) >> 6 <> 2 THEN
        rule := 'outbox_id_is_uuid_v7';
        hint := 'leave the id out, or give a UUID of version 7';
    ELSIF jsonb_typeof(headers) <> 'object' THEN
        rule := 'outbox_headers_are_an_object';
        hint := 'headers are a JSON object with a text for each name';
    ELSIF aggregate_id <> '' AND aggregate_type = '' THEN
        rule := 'outbox_key_has_a_type';
        hint := 'an aggregate_id needs an aggregate_type';
    ELSE
        rule := 'outbox_names_have_128_characters';
        hint := 'event_type has 1 to 128 characters, aggregate_type and aggregate_id have 128 at most';
    END IF;
    RAISE EXCEPTION 'the message breaks the rule "%"', rule
        USING ERRCODE = 'check_violation', CONSTRAINT = rule, HINT = hint;
END
$lane$;

-- The messages. Every column but event_type has a default, so that a plain INSERT from any language is a complete
-- message.
--
-- seq       the place in the order, numbered without a cache, so that of two transactions of which one begins when
--           the other has ended, the later one gets the higher numbers.
-- id        a UUID v7. The default takes a random v4 (built in since PostgreSQL 13), puts the milliseconds over its
--           first 48 bits, and sets two bits that make a 7 of the version 4.
-- lane      see above.
-- status    0 pending, 1 processed, -1 dead.
-- next_attempt_at  on a pending row: it is held back until then (also while it is due, and while it is being
--           published), on a dead row: it parks its key.
-- processed_at  when it was processed or given up.
--
-- Names are compared byte by byte (COLLATE "C"), whatever the database's collation.
CREATE TABLE "public"."outbox" (
    seq             bigint      NOT NULL GENERATED ALWAYS AS IDENTITY,
    id              uuid        NOT NULL DEFAULT encode(set_bit(set_bit(overlay(uuid_send(gen_random_uuid())
                                    PLACING substring(int8send((extract(epoch FROM clock_timestamp()) * 1000)::bigint) FROM 3)
                                    FROM 1 FOR 6), 52, 1), 53, 1), 'hex')::uuid,
    event_type      text        COLLATE "C" NOT NULL,
    aggregate_type  text        COLLATE "C" NOT NULL DEFAULT '',
    aggregate_id    text        COLLATE "C" NOT NULL DEFAULT '',
    payload         bytea,
    content_type    text,
    headers         jsonb       NOT NULL DEFAULT '{}',
    idempotency_key text        COLLATE "C",
    status          smallint    NOT NULL DEFAULT 0,
    attempts        integer     NOT NULL DEFAULT 0,
    next_attempt_at timestamptz,
    last_error      text,
    created_at      timestamptz NOT NULL DEFAULT statement_timestamp(),
    processed_at    timestamptz,
    lane            smallint    NOT NULL GENERATED ALWAYS AS (
                        "public"."outbox_lane_of"(id, event_type, aggregate_type, aggregate_id, headers)) STORED,
    CONSTRAINT "outbox_pkey" PRIMARY KEY (id),
    CONSTRAINT "outbox_status_is_known" CHECK (abs(status) <= 1)
) WITH (autovacuum_vacuum_scale_factor = 0.01, autovacuum_vacuum_threshold = 5000,
    autovacuum_vacuum_insert_scale_factor = 0.05, autovacuum_analyze_scale_factor = 0.05);

-- Only what is pending or dead is indexed, besides the id: a settle adds one entry to one index (the primary key), and
-- millions of processed rows cost the relay nothing.

-- What is ready, in order. The relay reads along it.
CREATE INDEX "outbox_ready" ON "public"."outbox" (lane, seq) WHERE status = 0 AND next_attempt_at IS NULL;
-- What is held back, by when it is due.
CREATE INDEX "outbox_waiting" ON "public"."outbox" (lane, next_attempt_at) WHERE status = 0 AND next_attempt_at IS NOT NULL;
-- What holds back later rows of its key: one probe answers whether a row is blocked. Rows without a key hold back
-- nothing, that they are left out also keeps the planner from using this index for anything else.
CREATE INDEX "outbox_held_back" ON "public"."outbox" (aggregate_type, aggregate_id, seq)
    WHERE next_attempt_at IS NOT NULL AND aggregate_id <> '';
-- What was given up.
CREATE INDEX "outbox_dead" ON "public"."outbox" (seq) WHERE status = -1;

-- Who holds which lane. Lane -1 is the upkeep, the only one with a lease of its own.
-- These small tables are updated in place: half of each page is left free, so that a new version of a row finds room
-- beside the old one and no index is touched (HOT).
CREATE TABLE "public"."outbox_lane" (
    lane         smallint    NOT NULL PRIMARY KEY,
    owner        uuid,
    token        bigint      NOT NULL DEFAULT 0,
    revision     bigint      NOT NULL DEFAULT 0,
    leased_until timestamptz
) WITH (fillfactor = 50, autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 500);
INSERT INTO "public"."outbox_lane" (lane) SELECT generate_series(-1, 64 - 1);

-- The relays, and until when their leases last.
CREATE TABLE "public"."outbox_relay" (
    id           uuid        NOT NULL PRIMARY KEY,
    name         text        NOT NULL DEFAULT '',
    leased_until timestamptz NOT NULL,
    started_at   timestamptz NOT NULL DEFAULT now(),
    idle         boolean     NOT NULL DEFAULT false
) WITH (fillfactor = 50, autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 500);

-- Idempotency keys outlive their message, and a unique index on a partitioned table could not hold them.
CREATE TABLE "public"."outbox_key" (
    key        text        COLLATE "C" NOT NULL PRIMARY KEY,
    created_at timestamptz NOT NULL DEFAULT statement_timestamp()
);
CREATE INDEX "outbox_key_created_at" ON "public"."outbox_key" (created_at);

-- One row: whether a relay is idle and wants to be called.
CREATE TABLE "public"."outbox_wake" (
    only_row boolean NOT NULL PRIMARY KEY DEFAULT true CHECK (only_row),
    idle     boolean NOT NULL DEFAULT false
) WITH (fillfactor = 50, autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 500);
INSERT INTO "public"."outbox_wake" DEFAULT VALUES;

INSERT INTO "public"."outbox_migrations" (version, name) VALUES (1, 'outbox');
CREATE INDEX "outbox_by_idempotency_key" ON "public"."outbox" (idempotency_key) WHERE idempotency_key IS NOT NULL;
CREATE INDEX "outbox_by_aggregate" ON "public"."outbox" (aggregate_type, aggregate_id, id) WHERE aggregate_id <> '';
CREATE INDEX "outbox_by_time" ON "public"."outbox" (created_at, id) WHERE created_at >= '-infinity';
ALTER TABLE "public"."outbox" ADD COLUMN IF NOT EXISTS posthaste_history text[];

-- Default privileges can open a new table to every role, or to the roles of Supabase's Data API.
DO $revoke$
DECLARE
    command text;
BEGIN
    FOR command IN
        SELECT DISTINCT 'REVOKE ALL ON ' || c.oid::regclass::text || ' FROM '
            || CASE p.grantee WHEN 0 THEN 'PUBLIC' ELSE p.grantee::regrole::text END
        FROM pg_catalog.pg_class c, aclexplode(c.relacl) p
        WHERE p.grantee <> c.relowner AND (p.grantee = 0 OR pg_get_userbyid(p.grantee) IN ('anon', 'authenticated'))
            AND c.oid = ANY (ARRAY[
                '"public"."outbox"',
                '"public"."outbox_lane"',
                '"public"."outbox_relay"',
                '"public"."outbox_key"',
                '"public"."outbox_wake"',
                pg_get_serial_sequence('"public"."outbox"', 'seq'),
                (SELECT '"public"."outbox_migrations"'::text FROM "public"."outbox_migrations" HAVING count(*) = 1)
            ]::regclass[])
    LOOP
        EXECUTE command;
    END LOOP;
END
$revoke$;
END
$migration$;

-- 2: inbox
DO $migration$
BEGIN
IF to_regclass('"public"."outbox_migrations"') IS NOT NULL THEN
    IF EXISTS (SELECT FROM "public"."outbox_migrations" WHERE version = 2) THEN RETURN; END IF;
END IF;

-- The inbox: which consumer has seen which message. It stands by itself, so that a service that only consumes can
-- have it without an outbox.

CREATE TABLE IF NOT EXISTS "public"."outbox_migrations" (
    version    bigint      NOT NULL PRIMARY KEY,
    name       text        NOT NULL,
    applied_at timestamptz NOT NULL DEFAULT now()
);

-- The id of a message is text: what a broker hands over is the idempotency key where the producer gave one.
CREATE TABLE "public"."outbox_inbox" (
    consumer   text        COLLATE "C" NOT NULL,
    message_id text        COLLATE "C" NOT NULL,
    seen_at    timestamptz NOT NULL DEFAULT statement_timestamp(),
    CONSTRAINT "outbox_inbox_pkey" PRIMARY KEY (consumer, message_id)
);
-- The purge goes along it.
CREATE INDEX "outbox_inbox_seen_at" ON "public"."outbox_inbox" (seen_at);

INSERT INTO "public"."outbox_migrations" (version, name) VALUES (2, 'inbox');

-- Default privileges can open a new table to every role, or to the roles of Supabase's Data API.
DO $revoke$
DECLARE
    command text;
BEGIN
    FOR command IN
        SELECT DISTINCT 'REVOKE ALL ON ' || c.oid::regclass::text || ' FROM '
            || CASE p.grantee WHEN 0 THEN 'PUBLIC' ELSE p.grantee::regrole::text END
        FROM pg_catalog.pg_class c, aclexplode(c.relacl) p
        WHERE p.grantee <> c.relowner AND (p.grantee = 0 OR pg_get_userbyid(p.grantee) IN ('anon', 'authenticated'))
            AND c.oid = ANY (ARRAY[
                '"public"."outbox_inbox"',
                (SELECT '"public"."outbox_migrations"'::text FROM "public"."outbox_migrations" HAVING count(*) = 1)
            ]::regclass[])
    LOOP
        EXECUTE command;
    END LOOP;
END
$revoke$;
END
$migration$;

-- 3: destinations
DO $migration$
BEGIN
IF to_regclass('"public"."outbox_migrations"') IS NOT NULL THEN
    IF EXISTS (SELECT FROM "public"."outbox_migrations" WHERE version = 3) THEN RETURN; END IF;
END IF;

-- A lane is held for a destination.

-- What relays served at any time. The tokens of a destination's lanes start from number * 2^48, so that those of two
-- destinations never meet.
CREATE TABLE "public"."outbox_destination" (
    name      text        COLLATE "C" NOT NULL PRIMARY KEY,
    number    smallint    NOT NULL UNIQUE,
    -- Since when it is paused, if it is.
    paused_at timestamptz
);

-- What the relay serves, in its own order, and how many messages without a route it knew of.
ALTER TABLE "public"."outbox_relay" ADD COLUMN destinations text[] COLLATE "C" NOT NULL DEFAULT ARRAY['default'],
    ADD COLUMN unrouted bigint NOT NULL DEFAULT 0;
INSERT INTO "public"."outbox_destination" (name, number) SELECT 'default', 0 WHERE EXISTS (SELECT FROM "public"."outbox_relay");

-- A lane has a row for each destination, that of `default` has the revision. The table is changed in place: a relay of the
-- version before finds its lanes under their tokens, and its rights, and can settle what it has in flight.
ALTER TABLE "public"."outbox_lane" ADD COLUMN destination text COLLATE "C" NOT NULL DEFAULT 'default';
-- The server gave the primary key its name.
DO $change$ BEGIN
    EXECUTE (SELECT format('ALTER TABLE %s DROP CONSTRAINT %I', conrelid::regclass, conname)
             FROM pg_catalog.pg_constraint WHERE conrelid = '"public"."outbox_lane"'::regclass AND contype = 'p');
END $change$;
ALTER TABLE "public"."outbox_lane" ADD CONSTRAINT "outbox_lane_pkey" PRIMARY KEY (lane, destination);

INSERT INTO "public"."outbox_migrations" (version, name) VALUES (3, 'destinations');

-- Default privileges can open a new table to every role, or to the roles of Supabase's Data API.
DO $revoke$
DECLARE
    command text;
BEGIN
    FOR command IN
        SELECT DISTINCT 'REVOKE ALL ON ' || c.oid::regclass::text || ' FROM '
            || CASE p.grantee WHEN 0 THEN 'PUBLIC' ELSE p.grantee::regrole::text END
        FROM pg_catalog.pg_class c, aclexplode(c.relacl) p
        WHERE p.grantee <> c.relowner AND (p.grantee = 0 OR pg_get_userbyid(p.grantee) IN ('anon', 'authenticated'))
            AND c.oid = ANY (ARRAY[
                '"public"."outbox_destination"'
            ]::regclass[])
    LOOP
        EXECUTE command;
    END LOOP;
END
$revoke$;
END
$migration$;

ALTER TABLE "public"."outbox_relay" ADD COLUMN IF NOT EXISTS report text;

-- Enqueues a message and returns its id, or NULL if the idempotency key was already used.
--
-- It runs with the caller's privileges. It generates the id itself, because RETURNING would need SELECT on the outbox.
-- anycompatible accepts an aggregate id of any type, and treats an untyped one as text.
CREATE OR REPLACE FUNCTION "public"."outbox_enqueue"(
    event_type text, payload bytea,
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

    -- Names in a function's body do not follow a rename or a copy, so the function checks where it is. The call stack has the
    -- name that it had when this session first called it. Usually that is its installed name, and the outbox's name still leads
    -- to the same table. The planner reduces the names to constants.
    GET DIAGNOSTICS stack = PG_CONTEXT;
    is_in_place := CASE
        WHEN split_part(stack, '(text,', 1) IN (
            'PL/pgSQL function ' || quote_ident((parse_ident('"public"."outbox_enqueue"'))[1]) || '.' || quote_ident((parse_ident('"public"."outbox_enqueue"'))[2]),
            CASE WHEN current_schema() = (parse_ident('"public"."outbox_enqueue"'))[1] THEN 'PL/pgSQL function ' || quote_ident((parse_ident('"public"."outbox_enqueue"'))[2]) END)
         AND has_schema_privilege(to_regnamespace(quote_ident((parse_ident('"public"."outbox_enqueue"'))[1])), 'USAGE')
        THEN to_regclass('"public"."outbox"')::oid = split_part('posthaste table 0', ' ', 3)::oid
    END;

    -- Otherwise the installation id shows which function in the catalog this is.
    IF is_in_place IS NOT TRUE THEN
        installation := 'posthaste installation 00000000-0000-0000-0000-000000000000';
        installed_as := parse_ident('"public"."outbox_enqueue"');
        called := parse_ident(substring(split_part(stack, '(text,', 1) FROM '(?:(?:"[^"]*")+[.]|[a-z0-9_]+[.])?(?:(?:"[^"]*")+|[a-z0-9_]+)$'));
        routine := coalesce(called[cardinality(called)], installed_as[2]);
        home := CASE WHEN cardinality(called) = 2 THEN called[1] ELSE current_schema() END;
        PERFORM FROM pg_catalog.pg_proc p
        WHERE p.proname = routine AND p.proargtypes = '25 17 25 5077 3802 25 25 1186' AND p.pronamespace = to_regnamespace(quote_ident(home))
          AND strpos(p.prosrc, installation) > 0;
        IF NOT FOUND THEN
            SELECT array_agg(n.nspname), min(n.nspname::text) FILTER (WHERE pg_function_is_visible(p.oid)) INTO homes, home
            FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace
            WHERE p.proname = routine AND p.proargtypes = '25 17 25 5077 3802 25 25 1186' AND strpos(p.prosrc, installation) > 0;
            -- No match: the function was replaced during this call.
            home := CASE WHEN homes IS NULL THEN coalesce(CASE WHEN cardinality(called) = 2 THEN called[1] END, installed_as[1])
                WHEN cardinality(homes) = 1 THEN homes[1] WHEN cardinality(called) = 1 THEN home END;
        END IF;
        is_in_place := home = installed_as[1] AND routine = installed_as[2];
    END IF;

    IF is_in_place THEN
        IF idempotency_key IS NOT NULL THEN
            INSERT INTO "public"."outbox_key" (key) VALUES (idempotency_key) ON CONFLICT DO NOTHING;
            IF NOT FOUND THEN
                RETURN NULL;
            END IF;
        END IF;
        INSERT INTO "public"."outbox" (id, event_type, payload, aggregate_type, aggregate_id, headers, content_type, idempotency_key,
                              next_attempt_at)
        VALUES (new_id, event_type, payload, aggregate_type, coalesce(aggregate_id::text, ''), headers,
                content_type, idempotency_key, due_at);
        PERFORM pg_notify('public.outbox', '') FROM "public"."outbox_wake" WHERE idle;
        RETURN new_id;
    END IF;

    -- The function was moved or renamed. Until it is installed again, these statements are planned at every call.
    IF routine = installed_as[2] THEN
        tables := ARRAY[(parse_ident('"public"."outbox"'))[2], (parse_ident('"public"."outbox_key"'))[2], (parse_ident('"public"."outbox_wake"'))[2]];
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
    USING new_id, event_type, payload, aggregate_type, coalesce(aggregate_id::text, ''), headers,
          content_type, idempotency_key, due_at;
    EXECUTE format('SELECT pg_notify($1::name, '''') FROM %I.%I WHERE idle', home, tables[3]) USING home || '.' || tables[1];
    RETURN new_id;
END
$enqueue$;

-- Enqueues a message and returns its id, or NULL if the idempotency key was already used.
--
-- It runs with the caller's privileges. It generates the id itself, because RETURNING would need SELECT on the outbox.
-- anycompatible accepts an aggregate id of any type, and treats an untyped one as text.
CREATE OR REPLACE FUNCTION "public"."outbox_enqueue"(
    event_type text, payload text DEFAULT NULL,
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

    -- Names in a function's body do not follow a rename or a copy, so the function checks where it is. The call stack has the
    -- name that it had when this session first called it. Usually that is its installed name, and the outbox's name still leads
    -- to the same table. The planner reduces the names to constants.
    GET DIAGNOSTICS stack = PG_CONTEXT;
    is_in_place := CASE
        WHEN split_part(stack, '(text,', 1) IN (
            'PL/pgSQL function ' || quote_ident((parse_ident('"public"."outbox_enqueue"'))[1]) || '.' || quote_ident((parse_ident('"public"."outbox_enqueue"'))[2]),
            CASE WHEN current_schema() = (parse_ident('"public"."outbox_enqueue"'))[1] THEN 'PL/pgSQL function ' || quote_ident((parse_ident('"public"."outbox_enqueue"'))[2]) END)
         AND has_schema_privilege(to_regnamespace(quote_ident((parse_ident('"public"."outbox_enqueue"'))[1])), 'USAGE')
        THEN to_regclass('"public"."outbox"')::oid = split_part('posthaste table 0', ' ', 3)::oid
    END;

    -- Otherwise the installation id shows which function in the catalog this is.
    IF is_in_place IS NOT TRUE THEN
        installation := 'posthaste installation 00000000-0000-0000-0000-000000000000';
        installed_as := parse_ident('"public"."outbox_enqueue"');
        called := parse_ident(substring(split_part(stack, '(text,', 1) FROM '(?:(?:"[^"]*")+[.]|[a-z0-9_]+[.])?(?:(?:"[^"]*")+|[a-z0-9_]+)$'));
        routine := coalesce(called[cardinality(called)], installed_as[2]);
        home := CASE WHEN cardinality(called) = 2 THEN called[1] ELSE current_schema() END;
        PERFORM FROM pg_catalog.pg_proc p
        WHERE p.proname = routine AND p.proargtypes = '25 25 25 5077 3802 25 25 1186' AND p.pronamespace = to_regnamespace(quote_ident(home))
          AND strpos(p.prosrc, installation) > 0;
        IF NOT FOUND THEN
            SELECT array_agg(n.nspname), min(n.nspname::text) FILTER (WHERE pg_function_is_visible(p.oid)) INTO homes, home
            FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace
            WHERE p.proname = routine AND p.proargtypes = '25 25 25 5077 3802 25 25 1186' AND strpos(p.prosrc, installation) > 0;
            -- No match: the function was replaced during this call.
            home := CASE WHEN homes IS NULL THEN coalesce(CASE WHEN cardinality(called) = 2 THEN called[1] END, installed_as[1])
                WHEN cardinality(homes) = 1 THEN homes[1] WHEN cardinality(called) = 1 THEN home END;
        END IF;
        is_in_place := home = installed_as[1] AND routine = installed_as[2];
    END IF;

    IF is_in_place THEN
        IF idempotency_key IS NOT NULL THEN
            INSERT INTO "public"."outbox_key" (key) VALUES (idempotency_key) ON CONFLICT DO NOTHING;
            IF NOT FOUND THEN
                RETURN NULL;
            END IF;
        END IF;
        INSERT INTO "public"."outbox" (id, event_type, payload, aggregate_type, aggregate_id, headers, content_type, idempotency_key,
                              next_attempt_at)
        VALUES (new_id, event_type, convert_to(payload::text, 'UTF8'), aggregate_type, coalesce(aggregate_id::text, ''), headers,
                content_type, idempotency_key, due_at);
        PERFORM pg_notify('public.outbox', '') FROM "public"."outbox_wake" WHERE idle;
        RETURN new_id;
    END IF;

    -- The function was moved or renamed. Until it is installed again, these statements are planned at every call.
    IF routine = installed_as[2] THEN
        tables := ARRAY[(parse_ident('"public"."outbox"'))[2], (parse_ident('"public"."outbox_key"'))[2], (parse_ident('"public"."outbox_wake"'))[2]];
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
    USING new_id, event_type, convert_to(payload::text, 'UTF8'), aggregate_type, coalesce(aggregate_id::text, ''), headers,
          content_type, idempotency_key, due_at;
    EXECUTE format('SELECT pg_notify($1::name, '''') FROM %I.%I WHERE idle', home, tables[3]) USING home || '.' || tables[1];
    RETURN new_id;
END
$enqueue$;

-- Enqueues a message and returns its id, or NULL if the idempotency key was already used.
--
-- It runs with the caller's privileges. It generates the id itself, because RETURNING would need SELECT on the outbox.
-- anycompatible accepts an aggregate id of any type, and treats an untyped one as text.
CREATE OR REPLACE FUNCTION "public"."outbox_enqueue"(
    event_type text, payload json,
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

    -- Names in a function's body do not follow a rename or a copy, so the function checks where it is. The call stack has the
    -- name that it had when this session first called it. Usually that is its installed name, and the outbox's name still leads
    -- to the same table. The planner reduces the names to constants.
    GET DIAGNOSTICS stack = PG_CONTEXT;
    is_in_place := CASE
        WHEN split_part(stack, '(text,', 1) IN (
            'PL/pgSQL function ' || quote_ident((parse_ident('"public"."outbox_enqueue"'))[1]) || '.' || quote_ident((parse_ident('"public"."outbox_enqueue"'))[2]),
            CASE WHEN current_schema() = (parse_ident('"public"."outbox_enqueue"'))[1] THEN 'PL/pgSQL function ' || quote_ident((parse_ident('"public"."outbox_enqueue"'))[2]) END)
         AND has_schema_privilege(to_regnamespace(quote_ident((parse_ident('"public"."outbox_enqueue"'))[1])), 'USAGE')
        THEN to_regclass('"public"."outbox"')::oid = split_part('posthaste table 0', ' ', 3)::oid
    END;

    -- Otherwise the installation id shows which function in the catalog this is.
    IF is_in_place IS NOT TRUE THEN
        installation := 'posthaste installation 00000000-0000-0000-0000-000000000000';
        installed_as := parse_ident('"public"."outbox_enqueue"');
        called := parse_ident(substring(split_part(stack, '(text,', 1) FROM '(?:(?:"[^"]*")+[.]|[a-z0-9_]+[.])?(?:(?:"[^"]*")+|[a-z0-9_]+)$'));
        routine := coalesce(called[cardinality(called)], installed_as[2]);
        home := CASE WHEN cardinality(called) = 2 THEN called[1] ELSE current_schema() END;
        PERFORM FROM pg_catalog.pg_proc p
        WHERE p.proname = routine AND p.proargtypes = '25 114 25 5077 3802 25 25 1186' AND p.pronamespace = to_regnamespace(quote_ident(home))
          AND strpos(p.prosrc, installation) > 0;
        IF NOT FOUND THEN
            SELECT array_agg(n.nspname), min(n.nspname::text) FILTER (WHERE pg_function_is_visible(p.oid)) INTO homes, home
            FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace
            WHERE p.proname = routine AND p.proargtypes = '25 114 25 5077 3802 25 25 1186' AND strpos(p.prosrc, installation) > 0;
            -- No match: the function was replaced during this call.
            home := CASE WHEN homes IS NULL THEN coalesce(CASE WHEN cardinality(called) = 2 THEN called[1] END, installed_as[1])
                WHEN cardinality(homes) = 1 THEN homes[1] WHEN cardinality(called) = 1 THEN home END;
        END IF;
        is_in_place := home = installed_as[1] AND routine = installed_as[2];
    END IF;

    IF is_in_place THEN
        IF idempotency_key IS NOT NULL THEN
            INSERT INTO "public"."outbox_key" (key) VALUES (idempotency_key) ON CONFLICT DO NOTHING;
            IF NOT FOUND THEN
                RETURN NULL;
            END IF;
        END IF;
        INSERT INTO "public"."outbox" (id, event_type, payload, aggregate_type, aggregate_id, headers, content_type, idempotency_key,
                              next_attempt_at)
        VALUES (new_id, event_type, convert_to(payload::text, 'UTF8'), aggregate_type, coalesce(aggregate_id::text, ''), headers,
                coalesce(content_type, 'application/json'), idempotency_key, due_at);
        PERFORM pg_notify('public.outbox', '') FROM "public"."outbox_wake" WHERE idle;
        RETURN new_id;
    END IF;

    -- The function was moved or renamed. Until it is installed again, these statements are planned at every call.
    IF routine = installed_as[2] THEN
        tables := ARRAY[(parse_ident('"public"."outbox"'))[2], (parse_ident('"public"."outbox_key"'))[2], (parse_ident('"public"."outbox_wake"'))[2]];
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
    USING new_id, event_type, convert_to(payload::text, 'UTF8'), aggregate_type, coalesce(aggregate_id::text, ''), headers,
          coalesce(content_type, 'application/json'), idempotency_key, due_at;
    EXECUTE format('SELECT pg_notify($1::name, '''') FROM %I.%I WHERE idle', home, tables[3]) USING home || '.' || tables[1];
    RETURN new_id;
END
$enqueue$;

-- Enqueues a message and returns its id, or NULL if the idempotency key was already used.
--
-- It runs with the caller's privileges. It generates the id itself, because RETURNING would need SELECT on the outbox.
-- anycompatible accepts an aggregate id of any type, and treats an untyped one as text.
CREATE OR REPLACE FUNCTION "public"."outbox_enqueue"(
    event_type text, payload jsonb,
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

    -- Names in a function's body do not follow a rename or a copy, so the function checks where it is. The call stack has the
    -- name that it had when this session first called it. Usually that is its installed name, and the outbox's name still leads
    -- to the same table. The planner reduces the names to constants.
    GET DIAGNOSTICS stack = PG_CONTEXT;
    is_in_place := CASE
        WHEN split_part(stack, '(text,', 1) IN (
            'PL/pgSQL function ' || quote_ident((parse_ident('"public"."outbox_enqueue"'))[1]) || '.' || quote_ident((parse_ident('"public"."outbox_enqueue"'))[2]),
            CASE WHEN current_schema() = (parse_ident('"public"."outbox_enqueue"'))[1] THEN 'PL/pgSQL function ' || quote_ident((parse_ident('"public"."outbox_enqueue"'))[2]) END)
         AND has_schema_privilege(to_regnamespace(quote_ident((parse_ident('"public"."outbox_enqueue"'))[1])), 'USAGE')
        THEN to_regclass('"public"."outbox"')::oid = split_part('posthaste table 0', ' ', 3)::oid
    END;

    -- Otherwise the installation id shows which function in the catalog this is.
    IF is_in_place IS NOT TRUE THEN
        installation := 'posthaste installation 00000000-0000-0000-0000-000000000000';
        installed_as := parse_ident('"public"."outbox_enqueue"');
        called := parse_ident(substring(split_part(stack, '(text,', 1) FROM '(?:(?:"[^"]*")+[.]|[a-z0-9_]+[.])?(?:(?:"[^"]*")+|[a-z0-9_]+)$'));
        routine := coalesce(called[cardinality(called)], installed_as[2]);
        home := CASE WHEN cardinality(called) = 2 THEN called[1] ELSE current_schema() END;
        PERFORM FROM pg_catalog.pg_proc p
        WHERE p.proname = routine AND p.proargtypes = '25 3802 25 5077 3802 25 25 1186' AND p.pronamespace = to_regnamespace(quote_ident(home))
          AND strpos(p.prosrc, installation) > 0;
        IF NOT FOUND THEN
            SELECT array_agg(n.nspname), min(n.nspname::text) FILTER (WHERE pg_function_is_visible(p.oid)) INTO homes, home
            FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace
            WHERE p.proname = routine AND p.proargtypes = '25 3802 25 5077 3802 25 25 1186' AND strpos(p.prosrc, installation) > 0;
            -- No match: the function was replaced during this call.
            home := CASE WHEN homes IS NULL THEN coalesce(CASE WHEN cardinality(called) = 2 THEN called[1] END, installed_as[1])
                WHEN cardinality(homes) = 1 THEN homes[1] WHEN cardinality(called) = 1 THEN home END;
        END IF;
        is_in_place := home = installed_as[1] AND routine = installed_as[2];
    END IF;

    IF is_in_place THEN
        IF idempotency_key IS NOT NULL THEN
            INSERT INTO "public"."outbox_key" (key) VALUES (idempotency_key) ON CONFLICT DO NOTHING;
            IF NOT FOUND THEN
                RETURN NULL;
            END IF;
        END IF;
        INSERT INTO "public"."outbox" (id, event_type, payload, aggregate_type, aggregate_id, headers, content_type, idempotency_key,
                              next_attempt_at)
        VALUES (new_id, event_type, convert_to(payload::text, 'UTF8'), aggregate_type, coalesce(aggregate_id::text, ''), headers,
                coalesce(content_type, 'application/json'), idempotency_key, due_at);
        PERFORM pg_notify('public.outbox', '') FROM "public"."outbox_wake" WHERE idle;
        RETURN new_id;
    END IF;

    -- The function was moved or renamed. Until it is installed again, these statements are planned at every call.
    IF routine = installed_as[2] THEN
        tables := ARRAY[(parse_ident('"public"."outbox"'))[2], (parse_ident('"public"."outbox_key"'))[2], (parse_ident('"public"."outbox_wake"'))[2]];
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
    USING new_id, event_type, convert_to(payload::text, 'UTF8'), aggregate_type, coalesce(aggregate_id::text, ''), headers,
          coalesce(content_type, 'application/json'), idempotency_key, due_at;
    EXECUTE format('SELECT pg_notify($1::name, '''') FROM %I.%I WHERE idle', home, tables[3]) USING home || '.' || tables[1];
    RETURN new_id;
END
$enqueue$;

-- Accepts a UUID or an integer as the idempotency key, and calls the overload for a text key with the caller's privileges.
--
-- The type of event_type is a domain over varchar that every database has. PostgreSQL prefers text to it, so it chooses this
-- overload only if the key is not text. With text there, a call without a key would be ambiguous.
CREATE OR REPLACE FUNCTION "public"."outbox_enqueue"(
    event_type information_schema.character_data, payload bytea,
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
            USING MESSAGE = format('an overload of %I is missing; run `posthaste migrate`', (parse_ident('"public"."outbox_enqueue"'))[2]);
    END IF;
    -- A delay in the key's position would make messages look like duplicates. Checking the text also admits domains.
    IF idempotency_key::text !~ '^(-?[0-9]+|[0-9a-f]+(-[0-9a-f]+)(-[0-9a-f]+)(-[0-9a-f]+)(-[0-9a-f]+))$' THEN
        RAISE invalid_parameter_value
            USING MESSAGE = format('idempotency_key must be text, a UUID or an integer, not %s', pg_typeof(idempotency_key));
    END IF;

    -- Names in a function's body do not follow a rename or a copy, so the function checks where it is. The call stack has the
    -- name that it had when this session first called it. Usually that is its installed name, and the outbox's name still leads
    -- to the same table. The planner reduces the names to constants.
    GET DIAGNOSTICS stack = PG_CONTEXT;
    is_in_place := CASE
        WHEN split_part(replace(stack, '(information_schema.', '('), '(character_data,', 1) IN (
            'PL/pgSQL function ' || quote_ident((parse_ident('"public"."outbox_enqueue"'))[1]) || '.' || quote_ident((parse_ident('"public"."outbox_enqueue"'))[2]),
            CASE WHEN current_schema() = (parse_ident('"public"."outbox_enqueue"'))[1] THEN 'PL/pgSQL function ' || quote_ident((parse_ident('"public"."outbox_enqueue"'))[2]) END)
         AND has_schema_privilege(to_regnamespace(quote_ident((parse_ident('"public"."outbox_enqueue"'))[1])), 'USAGE')
        THEN to_regclass('"public"."outbox"')::oid = split_part('posthaste table 0', ' ', 3)::oid
    END;

    -- Otherwise the installation id shows which function in the catalog this is.
    IF is_in_place IS NOT TRUE THEN
        installation := 'posthaste installation 00000000-0000-0000-0000-000000000000';
        installed_as := parse_ident('"public"."outbox_enqueue"');
        called := parse_ident(substring(split_part(replace(stack, '(information_schema.', '('), '(character_data,', 1) FROM '(?:(?:"[^"]*")+[.]|[a-z0-9_]+[.])?(?:(?:"[^"]*")+|[a-z0-9_]+)$'));
        routine := coalesce(called[cardinality(called)], installed_as[2]);
        home := CASE WHEN cardinality(called) = 2 THEN called[1] ELSE current_schema() END;
        PERFORM FROM pg_catalog.pg_proc p
        WHERE p.proname = routine AND p.proargtypes[1] = 17 AND p.proargtypes[6] = 2283 AND p.pronamespace = to_regnamespace(quote_ident(home))
          AND strpos(p.prosrc, installation) > 0;
        IF NOT FOUND THEN
            SELECT array_agg(n.nspname), min(n.nspname::text) FILTER (WHERE pg_function_is_visible(p.oid)) INTO homes, home
            FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace
            WHERE p.proname = routine AND p.proargtypes[1] = 17 AND p.proargtypes[6] = 2283 AND strpos(p.prosrc, installation) > 0;
            -- No match: the function was replaced during this call.
            home := CASE WHEN homes IS NULL THEN coalesce(CASE WHEN cardinality(called) = 2 THEN called[1] END, installed_as[1])
                WHEN cardinality(homes) = 1 THEN homes[1] WHEN cardinality(called) = 1 THEN home END;
        END IF;
        is_in_place := home = installed_as[1] AND routine = installed_as[2];
    END IF;

    IF is_in_place THEN
        RETURN "public"."outbox_enqueue"(event_type::text, payload, aggregate_type, aggregate_id, headers, content_type,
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

-- Accepts a UUID or an integer as the idempotency key, and calls the overload for a text key with the caller's privileges.
--
-- The type of event_type is a domain over varchar that every database has. PostgreSQL prefers text to it, so it chooses this
-- overload only if the key is not text. With text there, a call without a key would be ambiguous.
CREATE OR REPLACE FUNCTION "public"."outbox_enqueue"(
    event_type information_schema.character_data, payload text DEFAULT NULL,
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
            USING MESSAGE = format('an overload of %I is missing; run `posthaste migrate`', (parse_ident('"public"."outbox_enqueue"'))[2]);
    END IF;
    -- A delay in the key's position would make messages look like duplicates. Checking the text also admits domains.
    IF idempotency_key::text !~ '^(-?[0-9]+|[0-9a-f]+(-[0-9a-f]+)(-[0-9a-f]+)(-[0-9a-f]+)(-[0-9a-f]+))$' THEN
        RAISE invalid_parameter_value
            USING MESSAGE = format('idempotency_key must be text, a UUID or an integer, not %s', pg_typeof(idempotency_key));
    END IF;

    -- Names in a function's body do not follow a rename or a copy, so the function checks where it is. The call stack has the
    -- name that it had when this session first called it. Usually that is its installed name, and the outbox's name still leads
    -- to the same table. The planner reduces the names to constants.
    GET DIAGNOSTICS stack = PG_CONTEXT;
    is_in_place := CASE
        WHEN split_part(replace(stack, '(information_schema.', '('), '(character_data,', 1) IN (
            'PL/pgSQL function ' || quote_ident((parse_ident('"public"."outbox_enqueue"'))[1]) || '.' || quote_ident((parse_ident('"public"."outbox_enqueue"'))[2]),
            CASE WHEN current_schema() = (parse_ident('"public"."outbox_enqueue"'))[1] THEN 'PL/pgSQL function ' || quote_ident((parse_ident('"public"."outbox_enqueue"'))[2]) END)
         AND has_schema_privilege(to_regnamespace(quote_ident((parse_ident('"public"."outbox_enqueue"'))[1])), 'USAGE')
        THEN to_regclass('"public"."outbox"')::oid = split_part('posthaste table 0', ' ', 3)::oid
    END;

    -- Otherwise the installation id shows which function in the catalog this is.
    IF is_in_place IS NOT TRUE THEN
        installation := 'posthaste installation 00000000-0000-0000-0000-000000000000';
        installed_as := parse_ident('"public"."outbox_enqueue"');
        called := parse_ident(substring(split_part(replace(stack, '(information_schema.', '('), '(character_data,', 1) FROM '(?:(?:"[^"]*")+[.]|[a-z0-9_]+[.])?(?:(?:"[^"]*")+|[a-z0-9_]+)$'));
        routine := coalesce(called[cardinality(called)], installed_as[2]);
        home := CASE WHEN cardinality(called) = 2 THEN called[1] ELSE current_schema() END;
        PERFORM FROM pg_catalog.pg_proc p
        WHERE p.proname = routine AND p.proargtypes[1] = 25 AND p.proargtypes[6] = 2283 AND p.pronamespace = to_regnamespace(quote_ident(home))
          AND strpos(p.prosrc, installation) > 0;
        IF NOT FOUND THEN
            SELECT array_agg(n.nspname), min(n.nspname::text) FILTER (WHERE pg_function_is_visible(p.oid)) INTO homes, home
            FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace
            WHERE p.proname = routine AND p.proargtypes[1] = 25 AND p.proargtypes[6] = 2283 AND strpos(p.prosrc, installation) > 0;
            -- No match: the function was replaced during this call.
            home := CASE WHEN homes IS NULL THEN coalesce(CASE WHEN cardinality(called) = 2 THEN called[1] END, installed_as[1])
                WHEN cardinality(homes) = 1 THEN homes[1] WHEN cardinality(called) = 1 THEN home END;
        END IF;
        is_in_place := home = installed_as[1] AND routine = installed_as[2];
    END IF;

    IF is_in_place THEN
        RETURN "public"."outbox_enqueue"(event_type::text, payload, aggregate_type, aggregate_id, headers, content_type,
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

-- Accepts a UUID or an integer as the idempotency key, and calls the overload for a text key with the caller's privileges.
--
-- The type of event_type is a domain over varchar that every database has. PostgreSQL prefers text to it, so it chooses this
-- overload only if the key is not text. With text there, a call without a key would be ambiguous.
CREATE OR REPLACE FUNCTION "public"."outbox_enqueue"(
    event_type information_schema.character_data, payload json,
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
            USING MESSAGE = format('an overload of %I is missing; run `posthaste migrate`', (parse_ident('"public"."outbox_enqueue"'))[2]);
    END IF;
    -- A delay in the key's position would make messages look like duplicates. Checking the text also admits domains.
    IF idempotency_key::text !~ '^(-?[0-9]+|[0-9a-f]+(-[0-9a-f]+)(-[0-9a-f]+)(-[0-9a-f]+)(-[0-9a-f]+))$' THEN
        RAISE invalid_parameter_value
            USING MESSAGE = format('idempotency_key must be text, a UUID or an integer, not %s', pg_typeof(idempotency_key));
    END IF;

    -- Names in a function's body do not follow a rename or a copy, so the function checks where it is. The call stack has the
    -- name that it had when this session first called it. Usually that is its installed name, and the outbox's name still leads
    -- to the same table. The planner reduces the names to constants.
    GET DIAGNOSTICS stack = PG_CONTEXT;
    is_in_place := CASE
        WHEN split_part(replace(stack, '(information_schema.', '('), '(character_data,', 1) IN (
            'PL/pgSQL function ' || quote_ident((parse_ident('"public"."outbox_enqueue"'))[1]) || '.' || quote_ident((parse_ident('"public"."outbox_enqueue"'))[2]),
            CASE WHEN current_schema() = (parse_ident('"public"."outbox_enqueue"'))[1] THEN 'PL/pgSQL function ' || quote_ident((parse_ident('"public"."outbox_enqueue"'))[2]) END)
         AND has_schema_privilege(to_regnamespace(quote_ident((parse_ident('"public"."outbox_enqueue"'))[1])), 'USAGE')
        THEN to_regclass('"public"."outbox"')::oid = split_part('posthaste table 0', ' ', 3)::oid
    END;

    -- Otherwise the installation id shows which function in the catalog this is.
    IF is_in_place IS NOT TRUE THEN
        installation := 'posthaste installation 00000000-0000-0000-0000-000000000000';
        installed_as := parse_ident('"public"."outbox_enqueue"');
        called := parse_ident(substring(split_part(replace(stack, '(information_schema.', '('), '(character_data,', 1) FROM '(?:(?:"[^"]*")+[.]|[a-z0-9_]+[.])?(?:(?:"[^"]*")+|[a-z0-9_]+)$'));
        routine := coalesce(called[cardinality(called)], installed_as[2]);
        home := CASE WHEN cardinality(called) = 2 THEN called[1] ELSE current_schema() END;
        PERFORM FROM pg_catalog.pg_proc p
        WHERE p.proname = routine AND p.proargtypes[1] = 114 AND p.proargtypes[6] = 2283 AND p.pronamespace = to_regnamespace(quote_ident(home))
          AND strpos(p.prosrc, installation) > 0;
        IF NOT FOUND THEN
            SELECT array_agg(n.nspname), min(n.nspname::text) FILTER (WHERE pg_function_is_visible(p.oid)) INTO homes, home
            FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace
            WHERE p.proname = routine AND p.proargtypes[1] = 114 AND p.proargtypes[6] = 2283 AND strpos(p.prosrc, installation) > 0;
            -- No match: the function was replaced during this call.
            home := CASE WHEN homes IS NULL THEN coalesce(CASE WHEN cardinality(called) = 2 THEN called[1] END, installed_as[1])
                WHEN cardinality(homes) = 1 THEN homes[1] WHEN cardinality(called) = 1 THEN home END;
        END IF;
        is_in_place := home = installed_as[1] AND routine = installed_as[2];
    END IF;

    IF is_in_place THEN
        RETURN "public"."outbox_enqueue"(event_type::text, payload, aggregate_type, aggregate_id, headers, content_type,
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

-- Accepts a UUID or an integer as the idempotency key, and calls the overload for a text key with the caller's privileges.
--
-- The type of event_type is a domain over varchar that every database has. PostgreSQL prefers text to it, so it chooses this
-- overload only if the key is not text. With text there, a call without a key would be ambiguous.
CREATE OR REPLACE FUNCTION "public"."outbox_enqueue"(
    event_type information_schema.character_data, payload jsonb,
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
            USING MESSAGE = format('an overload of %I is missing; run `posthaste migrate`', (parse_ident('"public"."outbox_enqueue"'))[2]);
    END IF;
    -- A delay in the key's position would make messages look like duplicates. Checking the text also admits domains.
    IF idempotency_key::text !~ '^(-?[0-9]+|[0-9a-f]+(-[0-9a-f]+)(-[0-9a-f]+)(-[0-9a-f]+)(-[0-9a-f]+))$' THEN
        RAISE invalid_parameter_value
            USING MESSAGE = format('idempotency_key must be text, a UUID or an integer, not %s', pg_typeof(idempotency_key));
    END IF;

    -- Names in a function's body do not follow a rename or a copy, so the function checks where it is. The call stack has the
    -- name that it had when this session first called it. Usually that is its installed name, and the outbox's name still leads
    -- to the same table. The planner reduces the names to constants.
    GET DIAGNOSTICS stack = PG_CONTEXT;
    is_in_place := CASE
        WHEN split_part(replace(stack, '(information_schema.', '('), '(character_data,', 1) IN (
            'PL/pgSQL function ' || quote_ident((parse_ident('"public"."outbox_enqueue"'))[1]) || '.' || quote_ident((parse_ident('"public"."outbox_enqueue"'))[2]),
            CASE WHEN current_schema() = (parse_ident('"public"."outbox_enqueue"'))[1] THEN 'PL/pgSQL function ' || quote_ident((parse_ident('"public"."outbox_enqueue"'))[2]) END)
         AND has_schema_privilege(to_regnamespace(quote_ident((parse_ident('"public"."outbox_enqueue"'))[1])), 'USAGE')
        THEN to_regclass('"public"."outbox"')::oid = split_part('posthaste table 0', ' ', 3)::oid
    END;

    -- Otherwise the installation id shows which function in the catalog this is.
    IF is_in_place IS NOT TRUE THEN
        installation := 'posthaste installation 00000000-0000-0000-0000-000000000000';
        installed_as := parse_ident('"public"."outbox_enqueue"');
        called := parse_ident(substring(split_part(replace(stack, '(information_schema.', '('), '(character_data,', 1) FROM '(?:(?:"[^"]*")+[.]|[a-z0-9_]+[.])?(?:(?:"[^"]*")+|[a-z0-9_]+)$'));
        routine := coalesce(called[cardinality(called)], installed_as[2]);
        home := CASE WHEN cardinality(called) = 2 THEN called[1] ELSE current_schema() END;
        PERFORM FROM pg_catalog.pg_proc p
        WHERE p.proname = routine AND p.proargtypes[1] = 3802 AND p.proargtypes[6] = 2283 AND p.pronamespace = to_regnamespace(quote_ident(home))
          AND strpos(p.prosrc, installation) > 0;
        IF NOT FOUND THEN
            SELECT array_agg(n.nspname), min(n.nspname::text) FILTER (WHERE pg_function_is_visible(p.oid)) INTO homes, home
            FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace
            WHERE p.proname = routine AND p.proargtypes[1] = 3802 AND p.proargtypes[6] = 2283 AND strpos(p.prosrc, installation) > 0;
            -- No match: the function was replaced during this call.
            home := CASE WHEN homes IS NULL THEN coalesce(CASE WHEN cardinality(called) = 2 THEN called[1] END, installed_as[1])
                WHEN cardinality(homes) = 1 THEN homes[1] WHEN cardinality(called) = 1 THEN home END;
        END IF;
        is_in_place := home = installed_as[1] AND routine = installed_as[2];
    END IF;

    IF is_in_place THEN
        RETURN "public"."outbox_enqueue"(event_type::text, payload, aggregate_type, aggregate_id, headers, content_type,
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

-- Gives these functions an id that tells them from those of other outboxes, also of one that had the same name.
-- It also records the OID of their table.
DO $enqueue$
DECLARE
    blank CONSTANT text := 'posthaste installation 00000000-0000-0000-0000-000000000000';
    installation CONSTANT text := 'posthaste installation ' || gen_random_uuid();
    installed_as CONSTANT name[] := parse_ident('"public"."outbox_enqueue"');
    table_marker CONSTANT text := 'posthaste table ' || coalesce(to_regclass('"public"."outbox"')::oid, 0);
    definition text;
BEGIN
    FOR definition IN
        SELECT pg_get_functiondef(p.oid) FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace
        WHERE n.nspname = installed_as[1] AND p.proname = installed_as[2] AND strpos(p.prosrc, blank) > 0
    LOOP
        EXECUTE replace(replace(definition, blank, installation), quote_literal('posthaste table 0'), quote_literal(table_marker));
    END LOOP;
END
$enqueue$;

-- Lets the roles that may execute an overload for a text key execute its counterpart for other keys.
DO $enqueue$
DECLARE
    installed_as CONSTANT name[] := parse_ident('"public"."outbox_enqueue"');
    counterpart regprocedure;
    grantees oid[];
    grantee oid;
BEGIN
    FOR counterpart, grantees IN
        SELECT p.oid, ARRAY(SELECT a.grantee FROM aclexplode(coalesce(original.proacl, acldefault('f', original.proowner))) a)
        FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace
        JOIN pg_catalog.pg_proc original USING (proname, pronamespace, proargnames)
        WHERE n.nspname = installed_as[1] AND p.proname = installed_as[2] AND original.proargtypes[1] = p.proargtypes[1]
          AND p.proargtypes[6] = 'anyelement'::regtype AND original.proargtypes[6] = 'text'::regtype
          AND p.proacl IS DISTINCT FROM original.proacl
    LOOP
        EXECUTE format('REVOKE ALL ON FUNCTION %s FROM PUBLIC', counterpart);
        FOREACH grantee IN ARRAY grantees LOOP
            EXECUTE format('GRANT EXECUTE ON FUNCTION %s TO %s', counterpart,
                           CASE grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(grantee)) END);
        END LOOP;
    END LOOP;
END
$enqueue$;
