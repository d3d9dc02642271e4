-- Notes that a person has billed or dismissed usage that was set aside, so that the comparison doesn't offer it again.
CREATE OR REPLACE FUNCTION weir.note_decision(w weir.waiting_usage, bill boolean)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    reading jsonb := coalesce(w.was -> 1, w.usage);
BEGIN
    IF w.reason = 'resized' THEN
        INSERT INTO weir.row_notes (meter, key, note, level)
        VALUES (w.meter, w.usage ->> 'row', 'level', CASE WHEN NOT bill THEN (w.usage ->> 'level')::numeric END);
    ELSIF w.usage ->> 'cause' = 'rescaled' AND bill <> (w.reason = 'lowered') THEN
        INSERT INTO weir.row_notes (meter, key, note, level) VALUES (w.meter, '', 'rescaled', (w.usage ->> 'factor')::numeric);
    ELSIF reading ->> 'kind' IN ('sum', 'count', 'span') AND w.reason <> 'lowered' AND (NOT bill OR w.reason IN ('missed', 'before_upgrade')) THEN
        INSERT INTO weir.row_notes (meter, key, row_at, note)
        VALUES (w.meter, reading ->> 'key', (reading ->> 'at')::timestamptz, CASE WHEN bill THEN 'priced' ELSE 'decided' END);
    END IF;
END
$function$;
