-- The tables go first: if a foreign key of the user's prevents that, producers keep their procedure.
DROP TABLE IF EXISTS {outbox};
DROP TABLE IF EXISTS {outbox_lane}, {outbox_relay}, {outbox_destination}, {outbox_key}, {outbox_inbox}, {outbox_migrations};
DROP PROCEDURE IF EXISTS {outbox_enqueue};
