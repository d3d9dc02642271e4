-- Quarantines new items whose identity was removed. LIMIT 1 keeps each look-up one by index.
CREATE OR REPLACE FUNCTION weir.hold_removed()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    again bigint[];
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass OR TG_OP <> 'INSERT' OR TG_WHEN <> 'AFTER' THEN
        RAISE EXCEPTION 'weir.hold_removed() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    SELECT array_agg(i.id)
      INTO again
      FROM inserted i
     CROSS JOIN LATERAL (SELECT FROM weir.removed_items r WHERE r.identity = i.identity LIMIT 1) r;
    IF again IS NOT NULL THEN
        UPDATE weir.deliveries d
           SET state = 'quarantined',
               from_state = d.state,
               quarantine_reason = 'removed'
         WHERE d.id = ANY (again);
    END IF;
    RETURN NULL;
END
$function$;
