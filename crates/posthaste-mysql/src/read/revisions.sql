-- The revisions that are not 0. On a read-only server it returns every lane, which saves each poll a statement to check that.
SELECT lane, revision, CONCAT(@@global.read_only, @@global.innodb_read_only) NOT IN ('00', 'OFFOFF', 'OFF0') AS is_read_only
FROM {outbox_lane} WHERE destination = 'default' HAVING revision <> 0 OR is_read_only
