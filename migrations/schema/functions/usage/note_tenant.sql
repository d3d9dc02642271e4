-- Lists the tenant of a window for the relay that compares the databases.
CREATE OR REPLACE FUNCTION weir.note_tenant()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF TG_RELID <> 'weir.windows'::regclass THEN
        RAISE EXCEPTION 'weir.note_tenant() belongs to weir.windows alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    INSERT INTO weir.tenants (tenant_key) VALUES (NEW.tenant_key) ON CONFLICT DO NOTHING;
    RETURN NULL;
END
$function$;
