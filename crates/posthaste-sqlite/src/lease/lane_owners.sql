-- Who holds the lane for what, and until when. `leased_until` is NULL where the owner is unknown.
SELECT destination, owner, token, (SELECT leased_until FROM main.{outbox_relay} WHERE id = owner)
FROM main.{outbox_lane} WHERE lane = 0
