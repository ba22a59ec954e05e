-- Loads the payloads that fetch.sql omitted because of their size. Payloads never change, so a later snapshot is safe.
-- A message that is no longer pending was settled by another session meanwhile.
SELECT id, payload FROM {outbox} WHERE id = ANY ($1) AND status = 0
