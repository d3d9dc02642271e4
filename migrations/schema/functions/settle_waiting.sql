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
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    FOR w IN DELETE FROM weir.waiting_usage
              WHERE source = name AND reason = why AND noted_at <= up_to AND why NOT IN ('posted', 'moving') RETURNING * LOOP
        RETURN NEXT w;
        IF bill AND why IN ('unreadable', 'invalid', 'unknown', 'locked') THEN
            RAISE EXCEPTION 'usage that is % can''t be billed as it is: weir doctor says what to do', why;
        ELSIF jsonb_typeof(w.was) = 'array' THEN
            w.reason := CASE WHEN NOT bill THEN 'moving' WHEN why = 'untraced' THEN 'approved' ELSE 'pending' END;
            INSERT INTO weir.waiting_usage OVERRIDING SYSTEM VALUE SELECT w.*;
        ELSIF bill OR w.usage ->> 'kind' IN ('sum', 'count') THEN
            PERFORM weir.record_changes(name, NULL, ARRAY[jsonb_populate_record(NULL::weir.reading, w.usage)],
                                        w.noted_at, CASE WHEN bill THEN '' ELSE 'moving' END);
        END IF;
    END LOOP;
    PERFORM weir.measure_changes(10000);
END
$function$;
