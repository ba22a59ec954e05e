-- Records whether the relay $1 is idle.
UPDATE {outbox_relay} SET idle = $2 WHERE id = $1 AND idle <> $2
