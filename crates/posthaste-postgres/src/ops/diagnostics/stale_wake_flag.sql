-- Whether producers notify although no relay runs.
SELECT EXISTS (SELECT FROM {outbox_wake} WHERE idle)
       AND NOT EXISTS (SELECT FROM {outbox_relay} WHERE leased_until > now())
