-- Whether the index $2 of the table $1 is valid. No row if it does not exist; an interrupted concurrent build leaves it
-- invalid.
SELECT indisvalid FROM pg_index WHERE indrelid = to_regclass($1) AND indexrelid = to_regclass($2)
