-- Why the claim must not send an item whose identity an earlier item has had. It is repeated if that is the packed item
-- "earlier", and removed if retention has removed the earlier item. It is NULL if a person has requeued the item since it was
-- quarantined as removed, and so has accepted the risk.
CREATE OR REPLACE FUNCTION weir.repeat_reason(item bigint, earlier bigint)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    RETURN CASE WHEN earlier IS NOT NULL AND EXISTS (SELECT FROM weir.packed(ARRAY[earlier])) THEN 'repeated'
                WHEN NOT EXISTS (SELECT FROM weir.operations WHERE item_id = item AND action = 'requeue' AND basis = 'risk')
                THEN 'removed' END;
END
$function$;
