-- The condition that no relay holds a lease. The table has one row per relay.
NOT EXISTS (SELECT 1 FROM {relay} WHERE leased_until > {now})
