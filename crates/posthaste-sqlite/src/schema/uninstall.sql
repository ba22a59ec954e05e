-- SQLite cannot drop a table whose name the script does not contain, so the script refuses if it finds another branch.
DROP TABLE IF EXISTS temp.posthaste_refusal;

-- An outbox claims each branch whose name begins with its own, or with the 46 bytes that a shortened name keeps. The one
-- that matches most of the name owns it. Some tools take two hyphens for a comment, even in a string.
CREATE TEMP TABLE posthaste_refusal AS
WITH own (name) AS (
    SELECT lower({name})
), listed (name) AS (
    SELECT lower(name) FROM main.sqlite_master
), installed (name) AS (
    SELECT lower(substr(name, 1, length(name) - 5)) FROM main.sqlite_master
    WHERE type = 'table' AND substr(name, -5) = '_lane' AND instr(sql, 'leased_until')
), pairs AS (
    SELECT branch.name AS branch, claimant.name IN own AS is_own, claimant.name || '_to_' AS prefix,
        substr(branch.name, 1, length(branch.name) - 17) AS kept
    FROM installed AS branch, (SELECT name FROM installed WHERE name IN listed UNION SELECT name FROM own) AS claimant
    WHERE substr(branch.name, -8) = '__branch' AND substr(claimant.name, -8) <> '__branch'
), claims AS (
    SELECT branch, is_own, length(CASE WHEN instr(branch, prefix) = 1 THEN prefix ELSE kept END) AS matched FROM pairs
    WHERE instr(branch, prefix) = 1 OR (instr(prefix, kept) = 1 AND length(CAST(substr(prefix, 1, length(kept) + 1) AS BLOB)) > 46)
), owned AS (
    SELECT branch, branch COLLATE NOCASE IN ({names}) AS is_named, instr(branch, own.name || '_to_') <> 1 AS is_shortened,
        substr(substr(branch, 1, length(branch) - 8), length(own.name) + 5) AS destination
    FROM claims, own GROUP BY branch HAVING max(matched * is_own) > max(matched * (NOT is_own))
)
SELECT EXISTS (SELECT 1 FROM claims WHERE branch IN own) AS is_branch, CASE
    WHEN own.name IN listed AND own.name NOT IN installed
    THEN 'a table has the name of the outbox, but is not a Posthaste outbox'
    WHEN EXISTS (SELECT 1 FROM listed WHERE name COLLATE NOCASE IN ({names}) AND name NOT IN installed)
    THEN 'a table has the name of a branch, but is not one, so print this script without that branch'
    WHEN own.name || '_adopted' IN listed OR EXISTS (SELECT 1 FROM main.sqlite_master WHERE type = 'trigger'
        AND instr(lower(sql), 'into "' || own.name || '_key" (idempotency_key) select (''posthaste'))
    THEN 'a table is adopted, so run posthaste adopt with the undo option first'
    WHEN EXISTS (SELECT 1 FROM owned WHERE is_shortened AND NOT is_named)
    THEN 'this script does not name every branch, so first run the SQL from posthaste migrate -' || '-print -' || '-uninstall -' || '-table '
        || (SELECT min(branch) FROM owned WHERE is_shortened AND NOT is_named)
    WHEN EXISTS (SELECT 1 FROM owned WHERE NOT is_named)
    THEN 'this script does not name every branch, so use the SQL from posthaste migrate -' || '-print -' || '-uninstall -' || '-table '
        || own.name || ' -' || '-add-branch ' || (SELECT group_concat(destination) FROM owned WHERE NOT is_shortened)
    END AS reason
FROM own;

-- Only a trigger can raise an error, but the one about an invalid JSON path shows its text.
SELECT json_extract('0', reason) FROM temp.posthaste_refusal WHERE reason IS NOT NULL;

SAVEPOINT posthaste_uninstall;

-- The next checks read these tables, which a repeated run lacks.
CREATE TABLE IF NOT EXISTS main.{outbox} (status, last_error);
CREATE TABLE IF NOT EXISTS main.{outbox_destination} (name);

INSERT INTO temp.posthaste_refusal (reason)
SELECT 'undelivered' FROM temp.posthaste_refusal WHERE is_branch
    AND EXISTS (SELECT 1 FROM main.{outbox} WHERE status = 0 OR (status = -1 AND instr(last_error, {cancelled}) IS NOT 1));

-- The branch of a recorded destination belongs to this outbox, even if another matches its name as well. The hash in its
-- name is the 32-bit FNV-1a of the outbox in lower case, a zero byte and the destination. SQLite has no XOR.
INSERT INTO temp.posthaste_refusal (reason)
WITH RECURSIVE recorded (destination) AS (
    SELECT DISTINCT replace(substr(name, 1, instr(name || '@', '@') - 1), 'branch:', '') FROM main.{outbox_destination}
), bytes (byte, digits) AS (
    SELECT 0, '00' UNION ALL SELECT byte + 1, printf('%02X', byte + 1) FROM bytes WHERE byte < 255
), hashed (destination, rest, hash) AS (
    SELECT destination, hex(lower({name})) || '00' || hex(destination), 2166136261 FROM recorded
    UNION ALL
    SELECT destination, substr(rest, 3), (((hash | byte) - (hash & byte)) * 16777619) & 4294967295
    FROM hashed JOIN bytes ON digits = substr(rest, 1, 2)
)
SELECT 'recorded' FROM hashed, main.sqlite_master
WHERE rest = '' AND type = 'table' AND instr(sql, 'status_at') AND name COLLATE NOCASE NOT IN ({names})
    AND (lower(name) = lower({name}) || '_to_' || destination || '__branch' OR substr(name, -16) = printf('%08x__branch', hash));

-- Indexes and triggers go with their table.
{drop_tables}

-- A violated constraint undoes all of the above, so a client that continues after an error changes nothing.
CREATE TEMP TABLE posthaste_check (reason,
    CONSTRAINT "this branch has undelivered messages, so deliver them, or run posthaste cancel and posthaste discard on it first"
        CHECK (reason <> 'undelivered'),
    CONSTRAINT "this script does not name every branch, so print it with the add-branch option for each one in the table of destinations"
        CHECK (reason <> 'recorded'),
    CONSTRAINT "nothing was dropped because of the previous error" CHECK (reason IS NULL));

INSERT OR ROLLBACK INTO temp.posthaste_check
SELECT reason FROM temp.posthaste_refusal
UNION ALL SELECT 'not dropped' FROM main.sqlite_master WHERE type = 'table' AND name COLLATE NOCASE IN ({names});

DROP TABLE IF EXISTS temp.posthaste_check;
DROP TABLE temp.posthaste_refusal;
RELEASE posthaste_uninstall;
