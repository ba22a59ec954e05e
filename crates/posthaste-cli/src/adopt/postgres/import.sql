-- The row locks exclude a second import. The subquery fixes the order in which the function is called.
SELECT count(*) FROM (SELECT FROM {source} AS NEW WHERE {selected} AND {unsent} FOR UPDATE) AS locked;

SELECT sum({enqueue}({state}, {arguments}))
FROM (SELECT * FROM {source} AS NEW WHERE {selected} AND {backlog} ORDER BY {order} OFFSET 0) AS NEW;

INSERT INTO {keys} (key) SELECT {receipt} FROM {source} AS NEW WHERE {selected} AND {unsent} ON CONFLICT DO NOTHING;

UPDATE {source} AS NEW SET {mark} WHERE {selected} AND {unsent} AND {may_mark};
