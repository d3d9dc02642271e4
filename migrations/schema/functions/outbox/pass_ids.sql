-- Moves the outbox's sequence if it stands behind the ids that are there, as after a cutover or a restore. It goes well
-- past them, since rows may still be on their way from the old home.
CREATE OR REPLACE FUNCTION weir.pass_ids()
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    LOCK TABLE weir.outbox IN SHARE UPDATE EXCLUSIVE MODE; -- keeps out others who are here, and nobody else
    PERFORM setval('weir.outbox_id_seq', last + 1000000)
       FROM (SELECT greatest(max(id), weir.last_packed_id()) AS last FROM weir.outbox) o
      WHERE last > (SELECT last_value - (NOT is_called)::int FROM weir.outbox_id_seq);
END
$function$;
