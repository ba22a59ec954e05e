-- Stores the payload's text as UTF-8. A cast to bytea would interpret its backslashes.
CREATE OR REPLACE FUNCTION {outbox_enqueue}(
    event_type text, payload {payload_type},
    {optional_parameters})
RETURNS uuid LANGUAGE plpgsql AS $enqueue$
BEGIN
    RETURN {outbox_enqueue}(event_type, convert_to(payload::text, 'UTF8'), aggregate_type, aggregate_id,
        headers, {content_type}, idempotency_key, delay);
END
$enqueue$;
