-- One row per adopted table. It holds only names, and `posthaste doctor` reads it as the relay's role.
CREATE TABLE IF NOT EXISTS {registry} (name text PRIMARY KEY, definition text NOT NULL);

GRANT SELECT ON {registry} TO PUBLIC;
