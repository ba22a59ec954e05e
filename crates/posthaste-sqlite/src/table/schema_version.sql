-- The schema version. It runs first in every transaction, so it must be cheap: it reads the last key of a tiny table.
SELECT max(version) FROM main.{outbox_migrations}
