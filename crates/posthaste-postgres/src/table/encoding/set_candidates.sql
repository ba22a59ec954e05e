-- Passes characters to filter_candidates.sql, because a DO block has no parameters. $1 has the UTF-8 bytes of each.
SELECT set_config('posthaste.characters', $1::text, true)
