-- Reports whether weir.measure_change takes a reading. If lenient, it may lack its tenant or time.
CREATE OR REPLACE FUNCTION weir.measurable(r weir.reading, lenient boolean)
 RETURNS boolean
 LANGUAGE plpgsql
 STABLE
AS $function$
BEGIN
    r.value := coalesce(r.value, 0);
    IF lenient THEN
        r.tenant_key := coalesce(r.tenant_key, '?');
        r.at := coalesce(r.at, now());
    END IF;
    RETURN weir.recordable(r);
END
$function$;
