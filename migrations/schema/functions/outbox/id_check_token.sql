-- Combines an id with the number of removals so far. A session remembers this value for the id that weir.check_id()
-- last checked, and skips the check for ids that closely follow it. The value jumps whenever items are packed or
-- removed. That forces a new check, since no unique index protects those items' ids from reuse any more.
CREATE OR REPLACE FUNCTION weir.id_check_token(id bigint)
 RETURNS bigint
 LANGUAGE sql
AS $function$
SELECT id # (coalesce(pg_sequence_last_value('weir.removals_id_seq'), 0) << 32)
$function$;
