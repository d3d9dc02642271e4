-- Revokes what default privileges have granted on a partition: rows are read and written through weir.usage.
CREATE OR REPLACE FUNCTION weir.close_partition(part text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    EXECUTE format('ALTER TABLE weir.%I REPLICA IDENTITY FULL', part);
    EXECUTE concat((SELECT (weir.exposure(oid, defaults => true)).fix FROM pg_class
                     WHERE oid = format('weir.%I', part)::regclass AND relacl IS NOT NULL));
END
$function$;
