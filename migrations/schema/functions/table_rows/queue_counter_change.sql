-- Leaves the change of a counter to weir.measure_counter_change. change has the fall as its value, or 0. what is fell,
-- emptied (it fell to almost 0), restarted (its row has moved on to a new period) or renamed (it has a new key).
-- It is NULL for an inserted row, which is billed already.
CREATE OR REPLACE FUNCTION weir.queue_counter_change(source text, old weir.reading, change weir.reading, what text, moment timestamp with time zone, handling text)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
BEGIN
    INSERT INTO weir.waiting_usage (source, meter, reason, usage, was, noted_at)
    VALUES (source, change.meter,
            CASE WHEN handling = 'loaded' AND change.value <> 0 THEN handling ELSE coalesce(change.reason, 'pending') END,
            jsonb_build_object('key', old.key, 'tenant_key', change.tenant_key, 'cause', change.cause,
                               'value', CASE WHEN what IS NOT NULL THEN change.value END,
                               'what', CASE WHEN change.reason IS NULL AND handling = 'usual' THEN what END,
                               'transaction', pg_current_xact_id()),
            jsonb_build_array(old, change), moment);
END
$function$;
