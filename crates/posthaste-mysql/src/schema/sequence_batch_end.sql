-- The id that ends a batch of the conversion, along the primary key. A locked table cannot have an alias.
SELECT id FROM {outbox} FORCE INDEX (PRIMARY) WHERE id > :low ORDER BY id LIMIT 1 OFFSET :offset
