-- The transaction has the database's write lock, which excludes a second import.
INSERT INTO {enqueue} SELECT {state}, {arguments} FROM {source} AS NEW WHERE {selected} AND {backlog} ORDER BY {order};

INSERT OR IGNORE INTO {keys} (idempotency_key) SELECT {receipt} FROM {source} AS NEW WHERE {selected} AND {unsent};

UPDATE {source} AS NEW SET {mark} WHERE {selected} AND {unsent} AND {may_mark};
