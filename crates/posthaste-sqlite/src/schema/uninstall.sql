-- SQLite drops one table per statement. Indexes and triggers go with their table.
DROP TABLE IF EXISTS main.{outbox};
DROP TABLE IF EXISTS main.{outbox_lane};
DROP TABLE IF EXISTS main.{outbox_relay};
DROP TABLE IF EXISTS main.{outbox_destination};
DROP TABLE IF EXISTS main.{outbox_key};
DROP TABLE IF EXISTS main.{outbox_inbox};
DROP TABLE IF EXISTS main.{outbox_migrations};
