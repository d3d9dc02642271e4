-- Bills or dismisses the usage that a followed table has set aside for one reason, up to a time. It returns that usage.
-- Rows that have stopped getting a quantity set nothing aside, but a person dismisses them in the same way.
CREATE OR REPLACE FUNCTION weir.settle_waiting(name text, why text, up_to timestamp with time zone, bill boolean)
 RETURNS SETOF weir.waiting_usage
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF why = 'stopped' AND bill THEN
        RAISE EXCEPTION 'rows without a quantity can''t be billed: correct the meter''s value, or add --dismiss if they are '
                        'meant to have none';
    ELSIF why = 'stopped' THEN
        RETURN QUERY SELECT * FROM weir.accept_empty_rows(name, up_to);
        RETURN;
    END IF;
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    RETURN QUERY
    SELECT * FROM weir.settle_rows(ARRAY(SELECT id FROM weir.waiting_usage WHERE (source, reason) = (name, why) AND noted_at <= up_to), bill);
END
$function$;
