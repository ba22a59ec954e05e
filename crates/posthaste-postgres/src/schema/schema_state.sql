-- The objects that exist under the outbox's names. Only an outbox has a generated column named lane.
--
-- $1 the table, $2 its migration history, $3 its inbox, $4 its schema, $5 its wake trigger.
SELECT to_regclass($1) IS NOT NULL AS has_table, to_regclass($2) IS NOT NULL AS has_history,
       to_regclass($3) IS NOT NULL AS has_inbox, to_regnamespace($4) IS NOT NULL AS has_schema,
       EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = to_regclass($1) AND attname = 'lane'
               AND attgenerated = 's') AS is_outbox,
       EXISTS (SELECT FROM pg_catalog.pg_trigger WHERE tgrelid = to_regclass($1) AND (tgname = $5
               -- The trigger keeps its name when the table is renamed.
               OR tgname ~ '_call$' AND pg_get_functiondef(tgfoid) ~ 'PERFORM pg_notify.* WHERE idle;')) AS has_wake_trigger,
       -- The migrations whose tables and columns exist, regardless of the history.
       ARRAY(SELECT m.version::bigint
             FROM (VALUES (1, {text:outbox_lane}, 'token'), (2, $3, 'seen_at'), (3, {text:outbox_lane}, 'destination'))
                 AS m(version, relation, attribute)
             JOIN pg_catalog.pg_attribute a ON a.attrelid = to_regclass(m.relation) AND a.attname = m.attribute::name) AS present,
       (has_table_privilege(to_regclass({text:outbox_lane}), 'SELECT')
        AND has_table_privilege(to_regclass({text:outbox_destination}), 'SELECT')) IS TRUE AS can_read_lanes
