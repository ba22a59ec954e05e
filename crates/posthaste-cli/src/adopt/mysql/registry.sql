-- One row per adopted table.
CREATE TABLE IF NOT EXISTS {registry} (name VARCHAR(64) PRIMARY KEY, definition TEXT NOT NULL)
ENGINE=InnoDB DEFAULT CHARSET=utf8mb4;
