-- The assignment that adds an entry to the row t. The argument holds the names and values of its other members.
posthaste_history = (json_build_object('at', (extract(epoch FROM now()) * 1000000)::bigint, 'error', t.last_error, {row})::text
    || t.posthaste_history)[1:10]
