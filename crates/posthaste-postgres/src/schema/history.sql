-- The applied migrations.
SELECT version, name FROM {outbox_migrations} ORDER BY version
