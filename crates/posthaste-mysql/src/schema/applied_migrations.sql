-- The versions of the applied migrations.
SELECT version FROM {outbox_migrations} ORDER BY version
