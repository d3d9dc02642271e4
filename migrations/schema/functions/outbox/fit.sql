-- Looks closely at a row that isn't plain, as weir.stage() finds out: true, or it raises and names what is wrong.
CREATE OR REPLACE FUNCTION weir.fit(item_id bigint, at timestamp with time zone)
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    item weir.outbox;
BEGIN
    SELECT * INTO STRICT item FROM weir.outbox o WHERE o.id = item_id AND o.inserted_at = at;
    PERFORM weir.check_item(item);
    RETURN true;
END
$function$;
