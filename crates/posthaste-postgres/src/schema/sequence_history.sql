-- Whether sequence_hold.sql has recorded a lag, and a number that the sequence has issued twice. A sequence that starts
-- again soon repeats the numbers of the oldest rows, so the ready index is probed for those.
SELECT EXISTS (SELECT FROM {outbox_lane} WHERE lane = -1 AND revision <> 0) AS is_held, (
    SELECT o.seq FROM (SELECT id, seq FROM {outbox} ORDER BY id LIMIT 4) o CROSS JOIN {outbox_lane} l CROSS JOIN LATERAL (
        SELECT FROM {outbox} t
        WHERE t.lane = l.lane AND t.status = 0 AND t.next_attempt_at IS NULL AND t.seq = o.seq AND t.id <> o.id
        LIMIT 1
    ) t
    WHERE l.destination = 'default' LIMIT 1
) AS repeated
