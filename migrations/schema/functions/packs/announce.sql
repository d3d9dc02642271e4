-- Tells whoever reads the WAL how this transaction changes the counts of a lane, by state: see weir.removals.
CREATE OR REPLACE FUNCTION weir.announce(lane text, counts jsonb)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    DELETE FROM weir.removals
     WHERE id = ANY (ARRAY(SELECT id FROM weir.removals WHERE merged_in IS NOT NULL FOR UPDATE SKIP LOCKED));
    INSERT INTO weir.removals (removed, merged_in) VALUES (jsonb_build_object(lane, counts), pg_current_xact_id());
END
$function$;
