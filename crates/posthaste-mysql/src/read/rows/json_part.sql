-- An expression over one message, for reading a JSON column in parts.
SELECT :expression AS part FROM {outbox} FORCE INDEX (PRIMARY) WHERE id = :id LIMIT 1
