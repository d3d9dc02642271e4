-- The id under which an identity was last packed, or NULL. Retention may have removed that item since, or weir.unpack may
-- have put it back.
CREATE OR REPLACE FUNCTION weir.packed_id(identity bytea)
 RETURNS bigint
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET enable_bitmapscan TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
BEGIN
    IF length(identity) <> 32 THEN
        RETURN NULL;
    END IF;
    RETURN (SELECT id FROM weir.packed_entry(identity));
END
$function$;
