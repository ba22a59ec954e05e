-- The assignment that adds an entry to the row t. The argument holds the names and values of its other members.
-- It keeps nine earlier entries, by the rule of posthaste::internal::history::prepend.
posthaste_history = json_build_object('at', (extract(epoch FROM now()) * 1000000)::bigint, 'error', t.last_error, {row})::text
    || ARRAY(SELECT kept.entry FROM (
        SELECT h.entry, h.number FROM unnest(t.posthaste_history) WITH ORDINALITY h (entry, number),
            LATERAL (SELECT strpos(h.entry, '"relay":') > 0 AS is_attempt) k
        ORDER BY (h.number <= 2 OR h.number = max(h.number) FILTER (WHERE k.is_attempt) OVER ()) IS NOT TRUE,
                 k.is_attempt, h.number
        LIMIT 9) kept ORDER BY kept.number)
