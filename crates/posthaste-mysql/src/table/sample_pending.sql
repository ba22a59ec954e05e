-- One in :stride of the first pending rows, from the ready index alone. It includes uncommitted rows.
SELECT t.id FROM {outbox} t FORCE INDEX (posthaste_ready) WHERE t.status = 0 AND CRC32(t.id) % :stride = 0 LIMIT :limit
