-- The repair of a sequence that has fallen behind. It moves the sequence past the table, and gives new numbers to the
-- pending and dead rows that were enqueued since it fell behind. That moment is the largest fall of seq over time. Rows
-- keep their order on either side of it, so the result is also right if no row was enqueued since.
DECLARE
    name text := pg_get_serial_sequence({text:outbox}, 'seq');
    since timestamptz;
    next_id uuid;
BEGIN
    LOCK TABLE {outbox} IN EXCLUSIVE MODE;
    SELECT created_at INTO since FROM (SELECT created_at, seq, lag(seq) OVER (ORDER BY created_at, seq) - seq AS fall FROM {outbox}) t
    WHERE fall >= 0 AND seq <= pg_sequence_last_value(name) ORDER BY fall DESC LIMIT 1;
    PERFORM setval(name, greatest(max(seq), nextval(name))) FROM {outbox};
    FOR next_id IN SELECT id FROM {outbox} WHERE status < 1 AND created_at >= since ORDER BY seq, created_at LOOP
        UPDATE {outbox} SET seq = DEFAULT WHERE id = next_id;
    END LOOP;
    UPDATE {outbox_lane} SET revision = CASE WHEN lane < 0 THEN 0 ELSE revision + 1 END;
END
