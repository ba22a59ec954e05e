-- One row per adopted table.
CREATE TABLE IF NOT EXISTS {registry} (name TEXT PRIMARY KEY, definition TEXT NOT NULL) WITHOUT ROWID;
