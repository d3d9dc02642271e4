-- Refuses the pass of a relay that doesn't know time-weighted meters. It would take requests for a flush, and those of
-- changed edges, without accruing.
CREATE OR REPLACE FUNCTION weir.check_weighing()
 RETURNS trigger
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF EXISTS (SELECT FROM weir.meters WHERE aggregate = 'time_weighted') THEN
        RAISE EXCEPTION 'a meter has the aggregate time_weighted, which this relay doesn''t know: upgrade it; newer relays count all usage meanwhile'
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    RETURN NULL;
END
$function$;
