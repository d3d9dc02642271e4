-- Bills an event that is in no window, or notes for its tenant's page that it is given up. The caller records its new state.
CREATE OR REPLACE FUNCTION weir.decide_large_event(e weir.large_events, bill boolean)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF NOT bill THEN
        INSERT INTO weir.written_off_strays AS o (tenant_key, meter, from_at, rows, value, last_at)
        VALUES (e.tenant_key, e.meter, e.at, 1, e.value, e.at)
            ON CONFLICT (tenant_key, meter, from_at) DO UPDATE SET rows = o.rows + 1, value = o.value + excluded.value;
        RETURN;
    END IF;
    IF e.state = 'dismissed' THEN
        UPDATE weir.written_off_strays SET rows = rows - 1, value = value - e.value
         WHERE (tenant_key, meter, from_at) = (e.tenant_key, e.meter, e.at);
        DELETE FROM weir.written_off_strays WHERE (tenant_key, meter, from_at) = (e.tenant_key, e.meter, e.at) AND rows = 0;
    END IF;
    IF e.source NOT IN (SELECT source FROM weir.cursors) THEN -- no pass takes the strays of a table that was detached
        e.source := 'usage';
    END IF;
    INSERT INTO weir.past_windows AS p (source, meter, windows, rows, value, total, emitted, corrected)
    VALUES (e.source, e.meter, 0, -1, -e.value, 0, 0, 0)
        ON CONFLICT (source, meter) DO UPDATE SET rows = p.rows - 1, value = p.value + excluded.value;
    PERFORM weir.add_stray(e.source, e.tenant_key, e.meter, e.value, e.at, e.dimensions, coalesce(e.key, ''));
END
$function$;
