-- Why an item must not be sent, if the packed item "earlier" has its identity: repeated, or removed if retention has removed
-- that one since. It is NULL if a person has then requeued the item.
CREATE OR REPLACE FUNCTION weir.repeat_reason(item bigint, earlier bigint)
 RETURNS text
 LANGUAGE plpgsql
 STABLE STRICT
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    RETURN CASE WHEN EXISTS (SELECT FROM weir.packed(ARRAY[earlier])) THEN 'repeated'
                WHEN NOT EXISTS (SELECT FROM weir.operations WHERE item_id = item AND action = 'requeue') THEN 'removed' END;
END
$function$;
