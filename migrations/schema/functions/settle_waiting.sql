-- Bills or dismisses the usage that a followed table has set aside for one reason, up to a time. It returns that usage.
CREATE OR REPLACE FUNCTION weir.settle_waiting(name text, why text, up_to timestamp with time zone, bill boolean)
 RETURNS SETOF weir.waiting_usage
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    w weir.waiting_usage;
BEGIN
    FOR w IN DELETE FROM weir.waiting_usage WHERE source = name AND reason = why AND noted_at <= up_to RETURNING * LOOP
        IF bill AND why IN ('unreadable', 'invalid', 'unknown') THEN
            RAISE EXCEPTION 'usage that is % can''t be billed as it is: weir doctor says what to do', why;
        ELSIF bill THEN
            PERFORM weir.record_changes(name, NULL, ARRAY[jsonb_populate_record(NULL::weir.reading, w.usage)],
                                        w.noted_at, '');
        END IF;
        RETURN NEXT w;
    END LOOP;
END
$function$;
