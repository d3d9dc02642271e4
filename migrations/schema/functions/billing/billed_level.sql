-- What the earlier lines of a billing period bill for a last value. Each bills the latest item that reached it in time.
-- If that is in doubt, the higher level counts, so the period is never billed too much. A window stands for its items
-- if those are gone.
CREATE OR REPLACE FUNCTION weir.billed_level(tenants text[], meter_name text, target jsonb, moment timestamp with time zone)
 RETURNS numeric
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET enable_seqscan TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
DECLARE
    during tstzrange;
    closed timestamptz;
    billed numeric := 0;
    names  jsonb[]; -- those that the destination has had on a line
BEGIN
    FOR during, closed IN SELECT * FROM weir.earlier_lines(tenants, meter_name, target ->> 'customer', moment) LOOP
        names := ARRAY(
                 SELECT name
                   FROM (SELECT destination FROM weir.windows
                          WHERE tenant_key = ANY (tenants) AND meter = meter_name AND aggregate = 'last' AND revision > 0
                            AND from_at < upper(during) AND billed_at > coalesce(lower(during), '-infinity') - interval '1 hour'
                          UNION
                         SELECT target
                         OFFSET 0) d (name)
                  WHERE weir.same_meter(name, target));
        SELECT billed + greatest((max(possible))[2], (max(certain))[2], 0) INTO billed
          FROM (SELECT i.*
                  FROM unnest(names) name, weir.windows w, LATERAL (
                       SELECT max(item) AS possible,
                              max(item) FILTER (WHERE stamp < date_trunc('minute', upper(during))
                                                  AND coalesce(merged.accepted <= upper(during), accepted_at < upper(during))) AS certain
                         FROM (SELECT) one
                         LEFT JOIN LATERAL (
                              WITH own AS MATERIALIZED (SELECT * FROM weir.window_items(w))
                              SELECT own.*, d.first_attempt_at, d.accepted_at FROM own JOIN weir.deliveries d USING (id)
                               UNION ALL
                              SELECT p.id, p.inserted_at, (p.payload ->> 'timestamp')::timestamptz,
                                     (p.payload ->> 'value')::numeric, p.first_attempt_at, p.accepted_at
                                FROM weir.packed(ARRAY(SELECT id FROM own)) p
                               WHERE w.from_at < now() - interval '1 day') sent ON true
                         LEFT JOIN LATERAL ( -- Merged levels differ in their timestamps. These times are rounded up.
                              SELECT sent.at + m.attempt_delay * interval '1 second' AS attempted,
                                     sent.at + m.accept_delay * interval '1 second' AS accepted
                                FROM weir.merged_items k,
                                     unnest(k.seconds, k.attempt_delays, k.accept_delays) m (seconds, attempt_delay, accept_delay)
                               WHERE (k.id, k.inserted_at) = (sent.id, sent.made)
                                 AND sent.at + m.seconds * interval '1 second'
                                   = (SELECT (o.payload ->> 'timestamp')::timestamptz FROM weir.outbox o WHERE o.id = sent.id)
                              OFFSET 0) merged ON true,
                              coalesce(at, billed_at) stamp,
                              LATERAL (SELECT ARRAY[extract(epoch FROM stamp), coalesce(value, emitted)]) v (item)
                        WHERE stamp <@ during
                          AND (coalesce(merged.attempted - interval '0.999999 s', first_attempt_at, made) < closed) IS NOT FALSE) i
                 WHERE hashtext(meter || destination::text) = hashtext(meter_name || name::text) AND destination = name
                   AND aggregate || '' = 'last' AND revision > 0 AND from_at < upper(during)
                   AND billed_at < upper(during) + interval '1 hour' -- one that a late edge has torn has items on both sides
                   AND billed_at > coalesce(lower(during), '-infinity') - interval '1 hour' AND possible IS NOT NULL
                 ORDER BY billed_at DESC
                 LIMIT 5) latest; -- The series of an hour take turns to send.
    END LOOP;
    RETURN billed;
END
$function$;
