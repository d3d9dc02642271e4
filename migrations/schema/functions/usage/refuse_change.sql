-- Refuses changes to raw usage.
CREATE OR REPLACE FUNCTION weir.refuse_change()
 RETURNS trigger
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    RAISE EXCEPTION 'weir.%: rows are immutable', TG_TABLE_NAME
        USING ERRCODE = 'restrict_violation',
              HINT = 'Correct usage with a row that has a negative value. Partitions that are counted are removed by weir.';
END
$function$;
