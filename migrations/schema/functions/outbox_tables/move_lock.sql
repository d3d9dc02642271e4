-- The advisory lock of an entry of weir.outbox_tables, which each move and each change of the settings takes. A lock on
-- the row would make even a look that finds nothing write to the WAL.
CREATE OR REPLACE FUNCTION weir.move_lock(subscription text)
 RETURNS bigint
 LANGUAGE sql
 IMMUTABLE
RETURN hashtextextended(('weir.outbox_tables '::text || subscription), (0)::bigint);
