-- One message. Its delay and the time before which it is not due (since 1970) are in microseconds, 0 for none.
-- Only UTC is used: local time is ambiguous during the hour that repeats when daylight saving time ends.
(?, ?, ?, ?, ?, ?, ?, ?,
 UTC_TIMESTAMP(6) + INTERVAL NULLIF(GREATEST(?, ? - TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))), 0) MICROSECOND,
 ?)
