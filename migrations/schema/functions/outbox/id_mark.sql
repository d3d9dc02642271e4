-- What a session remembers of the id that weir.check_id() has last checked. The mark jumps whenever items are packed or removed,
-- since from then on no index refuses their ids.
CREATE OR REPLACE FUNCTION weir.id_mark(id bigint)
 RETURNS bigint
 LANGUAGE sql
AS $function$
SELECT id # (coalesce(pg_sequence_last_value('weir.removals_id_seq'), 0) << 32)
$function$;
