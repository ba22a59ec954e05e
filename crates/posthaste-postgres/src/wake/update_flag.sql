-- Sets the flag if and only if a live relay is idle. The row is written only when its value changes.
UPDATE {outbox_wake} w SET idle = i.idle
FROM (SELECT EXISTS (SELECT FROM {outbox_relay} WHERE idle AND leased_until > now()) AS idle) i
WHERE w.idle <> i.idle
