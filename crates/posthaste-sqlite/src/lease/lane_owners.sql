-- The lane's owner and token for each destination. `leased_until` is NULL if the owner has no relay row.
SELECT destination, owner, token, (SELECT leased_until FROM main.{outbox_relay} WHERE id = owner) AS leased_until
FROM main.{outbox_lane} WHERE lane = 0
