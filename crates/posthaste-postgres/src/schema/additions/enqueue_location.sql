    -- Names in a function's body do not follow a rename or a copy, so the function checks where it is. The call stack has the
    -- name that it had when this session first called it. Usually that is its installed name, and the outbox's name still leads
    -- to the same table. The planner reduces the names to constants.
    GET DIAGNOSTICS stack = PG_CONTEXT;
    is_in_place := CASE
        WHEN {before_arguments} IN (
            'PL/pgSQL function ' || quote_ident({installed_schema}) || '.' || quote_ident({installed_name}),
            CASE WHEN current_schema() = {installed_schema} THEN 'PL/pgSQL function ' || quote_ident({installed_name}) END)
         AND has_schema_privilege(to_regnamespace(quote_ident({installed_schema})), 'USAGE')
        THEN to_regclass({text:outbox})::oid = split_part('posthaste table 0', ' ', 3)::oid
    END;

    -- Otherwise the installation id shows which function in the catalog this is.
    IF is_in_place IS NOT TRUE THEN
        installation := 'posthaste installation 00000000-0000-0000-0000-000000000000';
        installed_as := parse_ident({text:outbox_enqueue});
        called := parse_ident(substring({before_arguments} FROM '(?:(?:"[^"]*")+[.]|[a-z0-9_]+[.])?(?:(?:"[^"]*")+|[a-z0-9_]+)$'));
        routine := coalesce(called[cardinality(called)], installed_as[2]);
        home := CASE WHEN cardinality(called) = 2 THEN called[1] ELSE current_schema() END;
        PERFORM FROM pg_catalog.pg_proc p
        WHERE p.proname = routine AND {is_this_overload} AND p.pronamespace = to_regnamespace(quote_ident(home))
          AND strpos(p.prosrc, installation) > 0;
        IF NOT FOUND THEN
            SELECT array_agg(n.nspname), min(n.nspname::text) FILTER (WHERE pg_function_is_visible(p.oid)) INTO homes, home
            FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace
            WHERE p.proname = routine AND {is_this_overload} AND strpos(p.prosrc, installation) > 0;
            -- No match: the function was replaced during this call.
            home := CASE WHEN homes IS NULL THEN coalesce(CASE WHEN cardinality(called) = 2 THEN called[1] END, installed_as[1])
                WHEN cardinality(homes) = 1 THEN homes[1] WHEN cardinality(called) = 1 THEN home END;
        END IF;
        is_in_place := home = installed_as[1] AND routine = installed_as[2];
    END IF;
