-- Whether the row through which producers notify idle relays is missing.
SELECT NOT EXISTS (SELECT FROM {outbox_wake})
