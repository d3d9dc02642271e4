-- Refuses updates of weir.outbox.
CREATE OR REPLACE FUNCTION weir.refuse_update()
 RETURNS trigger
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog'
AS $function$
BEGIN
    RAISE EXCEPTION 'weir.outbox: rows are immutable'
        USING ERRCODE = 'restrict_violation',
              HINT = 'Insert a correction with a subject_ref of its own.';
END
$function$;
