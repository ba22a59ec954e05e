-- Wakes the idle relays of a branch.
(SELECT count(pg_notify({channel}, '')) FROM {outbox_wake} WHERE idle AND EXISTS (SELECT FROM moved))
