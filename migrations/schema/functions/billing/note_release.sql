-- Records that the usage of a row no longer waits.
CREATE OR REPLACE FUNCTION weir.note_release()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    INSERT INTO weir.releases (whose)
    SELECT coalesce(j ->> 'tenant_key', j #>> '{usage,tenant_key}', '') FROM to_jsonb(OLD) j WHERE TG_TABLE_SCHEMA = 'weir'
        ON CONFLICT DO NOTHING;
    RETURN NULL;
END
$function$;
