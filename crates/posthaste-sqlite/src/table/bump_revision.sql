-- Makes relays rescan the lane from its start, because rows that they skipped may have become ready.
UPDATE main.{outbox_lane} SET revision = revision + 1 WHERE lane = 0 AND destination = 'default'
