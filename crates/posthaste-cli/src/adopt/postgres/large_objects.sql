-- Whether a text or integer column holds the ids of large objects, as Hibernate writes a @Lob there.
SELECT (bool_and(id IS NOT NULL) AND bool_or(EXISTS (SELECT FROM pg_catalog.pg_largeobject_metadata WHERE oid = id)))::int
FROM (SELECT CASE WHEN value !~ '^[0-9]+$' OR length(value) > 10 THEN NULL
                  WHEN value::bigint < 4294967296 THEN value::oid END AS id
      FROM (SELECT left({column}::text, 11) COLLATE "C" AS value FROM {source} WHERE {column} IS NOT NULL LIMIT 100) AS sample) AS ids
