-- One statement, so that a client that continues after an error cannot drop a part. Without CASCADE, an object of the
-- user's that depends on the outbox makes it fail. Partitions, indexes and triggers go with their table.
DO $uninstall$
DECLARE
    own_schema CONSTANT text := (parse_ident('"public"."outbox"'))[1];
    own_name CONSTANT text := (parse_ident('"public"."outbox"'))[2];
    qualifier CONSTANT text := quote_ident(own_schema) || '.';
    branches text[] := ARRAY[]::text[];
    side_tables CONSTANT text[] := ARRAY['lane', 'relay', 'destination', 'key', 'inbox', 'wake', 'migrations'];
    -- The hash in a shortened name: 32-bit FNV-1a.
    hash_query CONSTANT text := 'WITH RECURSIVE step (rest, hash) AS (
            SELECT decode(%L, ''hex''), 2166136261
            UNION ALL
            SELECT substr(rest, 2), ((hash # get_byte(rest, 0)) * 16777619) & 4294967295 FROM step WHERE length(rest) > 0)
        SELECT lpad(to_hex(hash), 8, ''0'') FROM step WHERE length(rest) = 0';
    message_tables text[];
    claim record;
    claims jsonb := '[]';
    records regclass;
    destination text;
    is_recorded boolean;
    hash text;
    member text;
    objects jsonb;
    suffix text;
    stem text;
    tail text;
    payload_type text;
BEGIN
    IF to_regclass('"public"."outbox"') IS NOT NULL AND to_regclass('"public"."outbox_lane"') IS NULL THEN
        RAISE EXCEPTION 'a table has the name of the outbox, but is not a Posthaste outbox';
    END IF;
    -- The trigger of an adopted table would make its INSERTs fail.
    IF to_regclass('"public"."outbox_adopted"') IS NOT NULL OR EXISTS (SELECT FROM pg_trigger JOIN pg_proc ON pg_proc.oid = tgfoid
        WHERE strpos(prosrc, 'INTO ' || '"public"."outbox_key"' || ' (key) VALUES ((''posthaste') > 0) THEN
        RAISE EXCEPTION 'a table is adopted, so run posthaste adopt with the undo option first';
    END IF;

    message_tables := ARRAY(
        SELECT relname::text FROM pg_class JOIN pg_attribute ON attrelid = pg_class.oid
        WHERE relnamespace = to_regnamespace(quote_ident(own_schema)) AND relkind IN ('r', 'p') AND NOT relispartition
            AND attname = 'lane' AND attgenerated = 's');

    -- An outbox claims each branch whose name begins with its own, or with the 46 bytes that a shortened name keeps.
    -- The lane table reveals a branch whose message table was dropped by hand.
    FOR claim IN
        WITH found AS (
            SELECT DISTINCT regexp_replace(relname, '_lane$', '') AS branch FROM pg_class
            WHERE relnamespace = to_regnamespace(quote_ident(own_schema)) AND relname ~ '__branch(_lane)?$'
        ), possible AS (
            SELECT branch, claimant, length(CASE WHEN starts_with(branch, prefix) THEN prefix ELSE kept END) AS matched
            FROM found, left(branch, -17) AS kept,
                (SELECT unnest(message_tables) UNION SELECT own_name) AS known (claimant), concat(claimant, '_to_') AS prefix
            WHERE right(claimant, 8) <> '__branch' AND (starts_with(branch, prefix)
                OR starts_with(prefix, kept) AND length(convert_to(left(prefix, length(kept) + 1), 'UTF8')) > 46)
        )
        SELECT * FROM possible WHERE branch = own_name OR branch IN (SELECT branch FROM possible WHERE claimant = own_name)
    LOOP
        IF claim.branch = own_name AND own_name = ANY (message_tables) THEN
            LOCK TABLE "public"."outbox";
            IF EXISTS (SELECT FROM "public"."outbox" WHERE status = 0 OR status = -1 AND starts_with(last_error, 'cancelled by an operator') IS NOT TRUE) THEN
                RAISE EXCEPTION 'this branch of % has undelivered messages, so deliver them, or run posthaste cancel and posthaste discard on it first',
                    claim.claimant;
            END IF;
        END IF;

        is_recorded := false;
        records := to_regclass(CASE
            WHEN claim.claimant = own_name THEN '"public"."outbox_destination"'
            WHEN octet_length(claim.claimant || '_destination') <= 63 THEN qualifier || quote_ident(claim.claimant || '_destination') END);
        IF has_table_privilege(records, 'SELECT') THEN
            FOR destination IN EXECUTE format('SELECT DISTINCT split_part(replace(name, ''branch:'', ''''), ''@'', 1) FROM %s', records) LOOP
                EXECUTE format(hash_query, encode(convert_to(lower(claim.claimant COLLATE "C"), 'UTF8'), 'hex')
                    || '00' || encode(convert_to(destination, 'UTF8'), 'hex')) INTO hash;
                is_recorded := claim.branch = claim.claimant || '_to_' || destination || '__branch'
                    OR right(claim.branch, 16) = hash || '__branch';
                EXIT WHEN is_recorded;
            END LOOP;
        END IF;
        claims := claims || jsonb_build_object(
            'branch', claim.branch, 'claimant', claim.claimant, 'strength', 100 * is_recorded::int + claim.matched);
    END LOOP;

    -- A branch belongs to the outbox that has recorded its destination, or else to the one that matches most of its name.
    branches := branches || ARRAY(
        SELECT branch FROM jsonb_to_recordset(claims) AS ranked (branch text, claimant text, strength int)
        GROUP BY branch
        HAVING max(strength) FILTER (WHERE claimant = own_name) > coalesce(max(strength) FILTER (WHERE claimant <> own_name), 0));

    FOREACH member IN ARRAY branches || own_name LOOP
        EXECUTE format(hash_query, encode(convert_to(member, 'UTF8'), 'hex')) INTO hash;
        objects := jsonb_build_object('messages', qualifier || quote_ident(member));
        FOREACH suffix IN ARRAY side_tables || ARRAY['call', 'lane_of', 'enqueue'] LOOP
            stem := member;
            tail := '_' || suffix;
            WHILE length(convert_to(stem || tail, 'UTF8')) > 63 LOOP
                stem := left(stem, -1);
                tail := '_' || hash || '_' || suffix;
            END LOOP;
            objects := objects || jsonb_build_object(suffix, qualifier || quote_ident(stem || tail));
        END LOOP;

        -- A table of the user's can have the name of a branch, or be a copy of one.
        IF member <> own_name THEN
            CONTINUE WHEN to_regclass(objects ->> 'messages') IS NOT NULL AND member <> ALL (message_tables);
            CONTINUE WHEN NOT EXISTS (SELECT FROM pg_attribute WHERE attname IN ('token', 'applied_at')
                AND attrelid IN (to_regclass(objects ->> 'lane'), to_regclass(objects ->> 'migrations')));
        END IF;

        FOREACH suffix IN ARRAY ARRAY['messages'] || side_tables LOOP
            EXECUTE format('DROP TABLE IF EXISTS %s', objects ->> suffix);
        END LOOP;
        EXECUTE format('DROP FUNCTION IF EXISTS %s(), %s(uuid, text, text, text, jsonb)', objects ->> 'call', objects ->> 'lane_of');
        FOREACH payload_type IN ARRAY ARRAY['bytea', 'text', 'json', 'jsonb'] LOOP
            EXECUTE format('DROP FUNCTION IF EXISTS %s(text, %s, text, anycompatible, jsonb, text, text, interval),
                %s(information_schema.character_data, %s, text, anycompatible, jsonb, text, anyelement, interval)',
                objects ->> 'enqueue', payload_type, objects ->> 'enqueue', payload_type);
        END LOOP;
    END LOOP;
END
$uninstall$;
