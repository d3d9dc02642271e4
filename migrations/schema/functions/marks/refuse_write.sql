-- The trigger of weir.close_view.
CREATE OR REPLACE FUNCTION weir.refuse_write()
 RETURNS trigger
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    RAISE insufficient_privilege USING MESSAGE = TG_RELID::regclass || ' is read-only: write to its table';
END
$function$;
