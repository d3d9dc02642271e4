-- Returns the cursor of a view.
CREATE OR REPLACE FUNCTION weir.counted(view text)
 RETURNS pg_snapshot
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF starts_with(view, 'source_') THEN
        RETURN (SELECT snapshot FROM weir.cursors WHERE source = substr(view, 8));
    END IF;
    RETURN (SELECT snapshot FROM weir.subscriptions WHERE name = substr(view, 14));
END
$function$;
