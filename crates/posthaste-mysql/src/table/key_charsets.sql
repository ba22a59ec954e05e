-- held_key is a hash of the stored bytes, and an adopted table may use any character set. Reads no row.
SELECT CHARSET(MAX(aggregate_type)) AS of_type, CHARSET(MAX(aggregate_id)) AS of_id FROM {outbox} WHERE FALSE
