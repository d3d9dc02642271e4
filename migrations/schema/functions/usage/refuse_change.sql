-- Refuses changes to raw usage.
CREATE OR REPLACE FUNCTION weir.refuse_change()
 RETURNS trigger
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    RAISE EXCEPTION 'weir.%: rows are immutable', TG_TABLE_NAME
        USING ERRCODE = 'restrict_violation',
              HINT = CASE TG_OP WHEN 'UPDATE' THEN 'Correct usage with a row that has a negative value.'
                          ELSE 'To clean a test database, leave the schema weir out, and run weir test reset. '
                               'Elsewhere, weir removes old usage itself, and a row with a negative value corrects usage.' END;
END
$function$;
