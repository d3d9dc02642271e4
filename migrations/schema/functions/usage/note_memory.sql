-- Repeats weir.usage_memory.since in the sequence weir.usage_memory_since, as microseconds since 1970. There a producer
-- reads the latest value whatever its snapshot, and without a lock.
CREATE OR REPLACE FUNCTION weir.note_memory()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    IF TG_RELID <> 'weir.usage_memory'::regclass THEN
        RAISE EXCEPTION 'weir.note_memory() belongs to weir.usage_memory alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    PERFORM setval('weir.usage_memory_since', least(greatest(extract(epoch FROM NEW.since) * 1e6, 1), 1e18)::bigint);
    RETURN NULL;
END
$function$;
