-- Is the part of weir.record_changes for deleted rows with a start and an end. Each ends now, also where it waits.
CREATE OR REPLACE FUNCTION weir.record_deleted_spans(olds weir.reading[], moment timestamp with time zone)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    old weir.reading;
BEGIN
    FOREACH old IN ARRAY olds LOOP
        PERFORM weir.record_span(old, moment, 'deleted');
        IF old.until > moment THEN
            UPDATE weir.waiting_usage SET usage = usage || jsonb_build_object('until', moment)
             WHERE usage ->> 'key' = old.key COLLATE "C"
               AND NOT (usage ? 'compared' AND (usage ->> 'until')::timestamptz < moment); -- an earlier run has its end
        END IF;
    END LOOP;
END
$function$;
