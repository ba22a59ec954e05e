-- Returns a row if two relays hold the same lane for different destinations.
SELECT lane FROM {outbox_lane} WHERE destination <> 'default' AND owner IS NOT NULL
GROUP BY lane HAVING MIN(owner) <> MAX(owner) LIMIT 1
