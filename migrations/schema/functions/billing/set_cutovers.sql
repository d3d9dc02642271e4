-- Replaces a meter's rows of weir.cutovers, and has the windows judged again whose biller that changes. It returns
-- whether anything has changed; whether a lane got time that is over; the windows that a lane takes from another
-- reporter, and their total; and the end of the latest window that was sent to a lane which no longer has its time.
CREATE OR REPLACE FUNCTION weir.set_cutovers(meter_name text, schedule jsonb)
 RETURNS TABLE(changed boolean, past boolean, windows bigint, amount numeric, sent_until timestamp with time zone)
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '10s'
 SET jit TO 'off'
AS $function$
DECLARE
    wanted weir.cutovers[] := ARRAY(SELECT c FROM jsonb_populate_recordset(NULL::weir.cutovers, schedule) c WHERE c.meter = meter_name);
    earliest timestamptz;
BEGIN
    UPDATE weir.cursors SET cut = cut + 1 WHERE source = 'usage'; -- a pass that has read the old rows can't commit
    SELECT count(*) > 0, coalesce(bool_or(n.route IS NOT NULL AND isfinite(at) AND at < clock_timestamp()), false),
           min(at) FILTER (WHERE isfinite(at) OR (n.at IS NOT NULL AND n.route IS NULL) <> (o.at IS NOT NULL AND o.route IS NULL))
      INTO changed, past, earliest
      FROM unnest(wanted) n
      FULL JOIN (SELECT * FROM weir.cutovers WHERE meter = meter_name) o USING (tenant_key, at)
     WHERE (n.meter, n.route, n.copy) IS DISTINCT FROM (o.meter, o.route, o.copy);
    IF changed THEN
        DELETE FROM weir.cutovers WHERE meter = meter_name;
        INSERT INTO weir.cutovers SELECT * FROM unnest(wanted);
        DELETE FROM weir.handovers h
         WHERE meter = meter_name AND NOT EXISTS (SELECT FROM weir.cutovers c WHERE (c.meter, c.at) = (h.meter, h.at) AND c.tenant_key IN ('', h.tenant_key));
    END IF;
    WITH met AS MATERIALIZED (
        SELECT w.*, c.route ->> 'lane' AS lane
          FROM (SELECT ctid AS place, * FROM weir.windows
                 WHERE date_bin('1 hour', from_at, '2000-01-01 00:00:00+00') >= earliest AND meter = meter_name AND aggregate NOT IN ('max', 'unique')
                 UNION ALL
                SELECT ctid, * FROM weir.windows WHERE aggregate IN ('max', 'unique') AND meter = meter_name AND last_at >= earliest) w,
               weir.cutover(w.tenant_key, w.meter, coalesce(w.first_at, w.from_at)) c
         WHERE c.at IS NOT NULL
    ), woken AS (
        UPDATE weir.windows w
           SET destination = NULL, shadowed = NULL, late_at = NULL, next_at = CASE WHEN w.held IS NULL THEN coalesce(w.next_at, now()) ELSE now() END
         WHERE ctid = ANY (ARRAY(
               SELECT place FROM met
                WHERE revision = 0 AND (held IS NOT NULL AND lane IS NULL OR lane IS NOT NULL AND shadowed IS NOT NULL
                                        OR destination IS NOT NULL AND destination ->> 'lane' IS DISTINCT FROM lane)))
    )
    SELECT count(*) FILTER (WHERE lane IS NOT NULL AND revision = 0 AND from_at < now()),
           coalesce(sum(total) FILTER (WHERE lane IS NOT NULL AND revision = 0 AND from_at < now() AND aggregate <> 'last'), 0),
           max(CASE WHEN aggregate IN ('max', 'unique') THEN last_at ELSE to_at END)
           FILTER (WHERE revision > 0 AND from_at < now() + interval '1 day' AND (lane IS NULL OR destination ->> 'lane' <> lane))
      INTO windows, amount, sent_until
      FROM met;
    RETURN NEXT;
END
$function$;
