-- Records the changes that weir.record_statement has postponed, in their order and with their own times.
CREATE OR REPLACE FUNCTION weir.record_postponed()
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    w    weir.waiting_usage;
    news weir.reading[];
BEGIN
    IF NOT EXISTS (SELECT FROM weir.waiting_usage WHERE reason = 'locked' AND columns IS NULL) THEN
        RETURN;
    END IF;
    PERFORM weir.announce_change();
    FOR w IN
        WITH taken AS (DELETE FROM weir.waiting_usage WHERE reason = 'locked' AND columns IS NULL RETURNING *)
        SELECT * FROM taken ORDER BY noted_at, id
    LOOP
        news := CASE WHEN w.was -> 'deleted' = 'false' THEN ARRAY[weir.stored_reading(w.usage)] END;
        PERFORM weir.record_changes(w.source, ARRAY[weir.stored_reading(w.was -> 'old')], news, w.noted_at, w.was ->> 'handling',
                                    ARRAY[weir.stored_reading(w.was -> 'earlier_old')],
                                    ARRAY[weir.stored_reading(w.was -> 'earlier_new')]);
    END LOOP;
END
$function$;
