-- What is pending, with the way to each row, read from the ready index alone. It is run without a snapshot: then the server looks at
-- entries as they are, and never for what an old snapshot would see. state: 0 ready, 1 held back, 2 held back and due.
SELECT t.lane, {entry:t},
       IF(t.next_attempt_at IS NULL, 0, IF(t.next_attempt_at <= NOW(6), 2, 1)) AS state
FROM {outbox} t FORCE INDEX (posthaste_ready) WHERE t.status = 0 LIMIT :limit
