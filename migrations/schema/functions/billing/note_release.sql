-- Records that the usage of a row no longer waits.
CREATE OR REPLACE FUNCTION weir.note_release()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF TG_TABLE_SCHEMA <> 'weir' THEN
        RAISE EXCEPTION 'weir.note_release() belongs to weir''s tables alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    INSERT INTO weir.releases (whose)
    SELECT coalesce(j ->> 'tenant_key', j #>> '{usage,tenant_key}', '') FROM to_jsonb(OLD) j
     WHERE (j ->> 'reason' IN ('max_value_billed', 'max_value_dismissed')) IS NOT TRUE -- these ended their wait earlier
        ON CONFLICT DO NOTHING;
    RETURN NULL;
END
$function$;
