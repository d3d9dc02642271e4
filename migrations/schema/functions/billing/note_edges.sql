-- TRUNCATE removes edges as DELETE does, so it leaves the same requests.
CREATE OR REPLACE FUNCTION weir.note_edges()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF TG_RELID <> 'weir.edges'::regclass THEN
        RAISE EXCEPTION 'weir.note_edges() belongs to weir.edges alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    INSERT INTO weir.flushes (tenant_key, edge) SELECT tenant_key, at FROM weir.edges;
    RETURN NULL;
END
$function$;
