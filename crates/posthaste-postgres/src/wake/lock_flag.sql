-- Serializes changes to the idle flag.
SELECT FROM {outbox_wake} FOR UPDATE
