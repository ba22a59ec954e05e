-- Whether the relay still owns the lane under this token. Expiry does not matter: unless another relay has acquired the
-- lane, no other relay has published from it.
SELECT 1 FROM main.{outbox_lane} WHERE lane = ?1 AND owner = ?2 AND token = ?3
