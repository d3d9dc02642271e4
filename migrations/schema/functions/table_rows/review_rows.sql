-- Does what a trigger couldn't know yet: it repeats lookups, tells late events from restored ones and from a backfill,
-- and forgets old rows. Up to few late events are billed without waiting for more, and so are those that a flush waits for.
CREATE OR REPLACE FUNCTION weir.review_rows(few integer)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    m    weir.followed_meters;
    late record;
    run  record;
    ids  bigint[];
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    IF pg_sequence_last_value('weir.announced_change') > pg_snapshot_xmax(pg_current_snapshot())::text::bigint THEN
        PERFORM weir.announce_change(); -- a dump has brought another server's transaction id
    END IF;
    PERFORM weir.record_postponed();
    DELETE FROM weir.row_shares WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weir.row_shares WHERE row_at < now() - interval '91 days' ORDER BY row_at LIMIT 500000));
    LOOP
        EXIT WHEN NOT weir.remember_billed_rows(20000) OR clock_timestamp() > statement_timestamp() + interval '5 s';
    END LOOP;
    UPDATE weir.waiting_usage SET reason = 'loaded', usage = usage || '{"cause": "returned"}' -- its tenant has changed
     WHERE reason = 'late' AND was IS NULL AND usage -> 'inserted' = 'true' AND noted_at < now()
       AND (SELECT value <> 0 AND (tenant_hash <> hashtext(meter || ' ' || (usage ->> 'tenant_key')) OR usage ->> 'cause' IS NOT NULL)
              FROM weir.billed_rows WHERE at = (usage ->> 'at')::timestamptz AND row_hash = weir.row_hash(meter, usage ->> 'key'));
    PERFORM weir.settle_rows(array_agg(id), false) -- they replace rows from before billing began, which stay unbilled
       FROM weir.followed_meters f JOIN weir.waiting_usage w USING (source, meter)
      WHERE mapping ->> 'reinserted' = 'replaces' AND reason = 'old' AND usage -> 'inserted' = 'true' AND EXISTS (
            SELECT FROM weir.deleted_rows d
             WHERE (d.at, d.meter, d.source, d.tenant_key) = ((usage ->> 'at')::timestamptz, f.meter, f.source, usage ->> 'tenant_key')
               AND d.at < began AND deleted_at <= noted_at
               AND NOT EXISTS (SELECT FROM weir.billed_rows b WHERE (b.at, tenant_hash) = (d.at, hashtext(f.meter || ' ' || d.tenant_key))))
     HAVING count(*) > 0;
    PERFORM weir.hold_rewrites();
    PERFORM weir.settle_rows(array_agg(id), true) FROM weir.waiting_usage
      WHERE reason = 'late' AND usage ->> 'factor' IS NOT NULL AND noted_at < now() - interval '5 min' HAVING count(*) > 0;
    FOR late IN
        SELECT source, max(rows) AS rows, max(unjudged) AS unjudged, min(first) AS first, max(last) AS last
          FROM (SELECT source, count(*) AS rows, count(*) - count(usage ->> 'factor') AS unjudged, min(noted_at) AS first, max(noted_at) AS last
                  FROM weir.waiting_usage WHERE reason = 'late' GROUP BY source, meter) l
         GROUP BY source
    LOOP
        SELECT weir.burst_rows(late.source, late.first - interval '5 min') INTO ids
         WHERE late.unjudged >= 1000 OR EXISTS (SELECT FROM weir.waiting_usage -- a backfill is held for as long as it runs
                                         WHERE source = late.source AND reason IN ('old', 'lowered')
                                           AND noted_at > late.first - interval '5 min' AND NOT usage @> '{"cause": "rescaled"}');
        IF ids IS NOT NULL THEN
            PERFORM weir.announce_change(), weir.hold_changes(ids, NULL);
            PERFORM weir.settle_waiting(late.source, 'late', now() - interval '5 min', true) -- others wait to see if it spreads
              WHERE late.first < now() - interval '5 min' AND EXISTS (SELECT FROM weir.waiting_usage WHERE (source, reason) = (late.source, 'late'));
        ELSIF late.rows <= few OR late.last < now() - interval '2 min' OR late.first < now() - interval '1 hour' THEN
            PERFORM weir.settle_waiting(late.source, 'late', late.last, true);
        ELSE
            WITH flushed AS MATERIALIZED (
                SELECT w.*
                  FROM weir.waiting_changes('relay', all_tenants => false) c,
                       LATERAL (SELECT * FROM weir.waiting_usage WHERE id = c.id OFFSET 0) w
                 WHERE w.source = late.source
            )
            SELECT array_agg(id) INTO ids
              FROM (SELECT id, reason, noted_at FROM flushed
                     UNION -- the change of a sum is measured after the earlier ones of its row, whoever they concern
                    SELECT e.id, e.reason, e.noted_at
                      FROM flushed f, LATERAL (
                           SELECT * FROM weir.waiting_usage
                            WHERE usage ->> 'key' = f.was -> 0 ->> 'key' COLLATE "C" AND meter = f.meter
                           OFFSET 0) e
                     WHERE e.noted_at < f.noted_at) w
             WHERE reason = 'late' AND noted_at <= late.last;
            IF ids IS NOT NULL THEN
                PERFORM weir.settle_rows(ids, true);
            END IF;
        END IF;
    END LOOP;

    FOR m IN SELECT * FROM weir.followed_meters f WHERE weir.has_lookup(concat(mapping - 'table')) AND weir.is_followed(f) LOOP
        PERFORM set_config('TimeZone', m.mapping ->> 'zone', true);
        PERFORM weir.read_again(m, CASE WHEN EXISTS (SELECT FROM weir.waiting_usage
                                                      WHERE (source, meter) = (m.source, m.meter) AND columns IS NOT NULL
                                                        AND usage ->> 'cause' = 'no_price')
                                        THEN '{locked,unreadable}'::text[] ELSE '{locked}' END);
        CONTINUE WHEN m.mapping ->> 'kind' <> 'span'
                   OR EXISTS (SELECT FROM weir.waiting_usage WHERE source = m.source AND columns IS NOT NULL);
        FOR run IN -- a running row follows its parent
            SELECT r AS adopted, was
              FROM (SELECT array_agg(seen) AS runs, weir.rows_to_keep(m, (m.mapping ->> 'table')::regclass,
                                                                      array_agg(stored.lookup)) AS rows
                      FROM weir.spans s, weir.stored_reading(seen) stored
                     WHERE seen ->> 'until' > to_char(now() - interval '1 day', 'YYYY-MM-DD') COLLATE "C"
                       AND s.meter = m.meter AND starts_with(s.key, m.source || ':') AND stored.lookup IS NOT NULL) a,
                   unnest(runs, rows) u (was, j),
                   weir.stored_reading(was || jsonb_build_object('tenant_key', j -> 'weir_known')) r
             WHERE j ->> 'weir_known' <> was ->> 'tenant_key' AND r.until > clock_timestamp() AND weir.recordable(r)
        LOOP
            PERFORM weir.announce_change();
            PERFORM FROM weir.spans WHERE (meter, key, seen) = (m.meter, run.was ->> 'key', run.was) FOR UPDATE SKIP LOCKED;
            IF FOUND THEN
                PERFORM weir.record_span(run.adopted, clock_timestamp(), 'adopted');
            END IF;
        END LOOP;
    END LOOP;
    PERFORM weir.find_tenants(false);

    -- Events from before billing began that change again and again may be counters, so some are noted before they go.
    WITH today AS (
        SELECT meter, key FROM weir.row_notes WHERE note = 'changed' AND noted_at > now() - interval '24 hours'
    )
    INSERT INTO weir.row_notes (meter, key, note)
    SELECT meter, key, 'changed'
      FROM (SELECT meter, key FROM weir.spans WHERE seen ->> 'until' = '-infinity' COLLATE "C" LIMIT 20) changed
     WHERE (meter, key) NOT IN (SELECT meter, key FROM today GROUP BY meter, key HAVING count(*) >= 3)
       AND (SELECT count(*) FROM today) < 1000;
    DELETE FROM weir.spans WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weir.spans WHERE seen ->> 'until' < to_char(now() - interval '91 days', 'YYYY-MM-DD') COLLATE "C"
         ORDER BY seen ->> 'until' COLLATE "C" LIMIT 100000 FOR UPDATE SKIP LOCKED));
END
$function$;
