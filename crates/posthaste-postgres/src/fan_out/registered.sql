-- Every registered name. It reads no other table, because a cleaner may not.
SELECT name FROM {outbox_destination}
