-- The row locks exclude a second import. LIMIT materializes the subquery, which fixes the order of the function's calls.
-- It names its columns, because * omits invisible ones.
SELECT COUNT(*) FROM {source} AS NEW WHERE {selected} AND {unsent} FOR UPDATE;

SELECT SUM({enqueue}({state}, {arguments}))
FROM (SELECT {used} FROM {source} AS NEW WHERE {selected} AND {backlog} ORDER BY {order} LIMIT 4000000000) AS NEW;

INSERT IGNORE INTO {keys} (idempotency_key) SELECT {receipt} FROM {source} AS NEW WHERE {selected} AND {unsent};

UPDATE {source} AS NEW SET {mark} WHERE {selected} AND {unsent} AND {may_mark};
