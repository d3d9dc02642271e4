-- Makes the series of a new or lowered level due, unless it will accrue that time anyway.
CREATE OR REPLACE FUNCTION weir.note_level()
 RETURNS trigger
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    INSERT INTO weir.accruals AS a (tenant_key, meter, dimensions, stale_from, next_at)
    VALUES (NEW.tenant_key, NEW.meter, NEW.dimensions, NEW.at, now())
        ON CONFLICT (tenant_key, meter, dimensions) DO UPDATE
       SET stale_from = NEW.at, next_at = least(a.next_at, now())
     WHERE (a.stale_from <= NEW.at) IS NOT TRUE;
    IF NEW.level < 0 THEN
        UPDATE weir.accruals SET warning = 'negative_level', warned_at = now()
         WHERE (tenant_key, meter, dimensions) = (NEW.tenant_key, NEW.meter, NEW.dimensions) AND warned_at IS DISTINCT FROM now();
    END IF;
    RETURN NULL;
END
$function$;
