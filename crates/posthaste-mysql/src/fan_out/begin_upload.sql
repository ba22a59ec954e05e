-- Prepares a user variable for append.sql. No server sends a value larger than this.
SET SESSION group_concat_max_len = 1073741824, :variable = X''
