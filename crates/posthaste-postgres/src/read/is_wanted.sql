-- Whether the request excludes neither the position nor the key of a row. Empty lists are not searched.
((cardinality($6) = 0 OR {row}.seq NOT IN (SELECT unnest($6)))
 AND CASE WHEN $7 THEN {row}.aggregate_id <> '' AND ({row}.aggregate_type, {row}.aggregate_id) IN (SELECT * FROM unnest($8, $9))
     ELSE cardinality($8) = 0 OR {row}.aggregate_id = '' OR ({row}.aggregate_type, {row}.aggregate_id) NOT IN (SELECT * FROM unnest($8, $9)) END)
