-- Measures the changes of sums and counters in their order, and reports whether it has stopped at the limit. A change waits
-- with an earlier one of its row. What a trigger has posted in advance is corrected, or taken back while it waits.
CREATE OR REPLACE FUNCTION weir.measure_changes(most integer)
 RETURNS boolean
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    m    weir.followed_meters;
    w    weir.waiting_usage;
    bill weir.reading[];
    hold text;
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    -- Once after the settings have changed, the kept usage becomes shares: the earlier columns may be gone.
    FOR m IN SELECT * FROM weir.followed_meters
              WHERE remapped_at IS NOT NULL AND shared_from IS NULL AND mapping ->> 'kind' IN ('sum', 'count') LOOP
        LOCK weir.usage IN ACCESS SHARE MODE;
        SELECT greatest(max(newest) + interval '1 hour',
                        coalesce(m.earlier ->> 'shared_from', m.earlier ->> 'mapped_from', 'infinity')::timestamptz)
          INTO m.shared_from FROM weir.usage_partitions WHERE emptied_at IS NOT NULL;
        WITH replaced AS (
            DELETE FROM weir.row_shares
             WHERE meter = m.meter AND starts_with(key, m.source || ':') AND at >= m.shared_from AND at < m.remapped_at
               AND tenant_key IS NOT NULL
        )
        INSERT INTO weir.row_shares
        SELECT at, at, '-infinity', true, meter, key, tenant_key, dimensions, sum(value), sum(value)
          FROM (SELECT meter, key, tenant_key, at, dimensions, value FROM weir.usage
                 UNION ALL
                SELECT r.meter, key, tenant_key, at, dimensions, -value
                  FROM weir.waiting_usage p, jsonb_populate_recordset(NULL::weir.reading, data) r
                 WHERE p.reason = 'posted' AND value <> 0) u
         WHERE meter = m.meter AND starts_with(key, m.source || ':') AND at >= m.shared_from AND at < m.remapped_at
         GROUP BY at, meter, key, tenant_key, dimensions;
        UPDATE weir.followed_meters SET shared_from = m.shared_from WHERE (source, meter) = (m.source, m.meter);
    END LOOP;

    PERFORM weir.find_counter_resets(), weir.hold_rewrites();
    FOR w IN
        SELECT c.*
          FROM weir.waiting_usage c
         WHERE reason IN ('posted', 'pending', 'approved', 'moving')
           AND usage ->> 'what' IS NULL -- or it has come after weir.find_counter_resets
           AND (source, meter) NOT IN (SELECT source, meter FROM weir.followed_meters WHERE unread IS NOT NULL)
           AND NOT EXISTS (SELECT FROM weir.waiting_usage -- an unread row may be the same one
                            WHERE columns IS NOT NULL AND (source, meter) = (c.source, c.meter) AND noted_at < c.noted_at)
         ORDER BY noted_at, id
    LOOP
        SELECT * INTO m FROM weir.followed_meters WHERE (source, meter) = (w.source, w.meter);
        SELECT reason INTO hold FROM weir.waiting_usage
         WHERE usage ->> 'key' = w.was -> 0 ->> 'key' COLLATE "C" AND meter = w.meter
           AND (noted_at < w.noted_at) IS TRUE -- only the key's index helps
         ORDER BY noted_at, id LIMIT 1;
        IF hold IS NOT NULL THEN
            bill := NULL;
        ELSIF w.was -> 1 ->> 'kind' LIKE '%counters' THEN
            bill := weir.measure_counter_change(m, w);
        ELSE
            bill := weir.measure_change(m, w);
        END IF;
        IF bill IS NULL THEN
            hold := CASE WHEN hold IS NULL THEN 'untraced' WHEN hold IN ('old', 'loaded', 'untraced') THEN hold ELSE 'pending' END;
            CONTINUE WHEN w.reason IN (hold, 'moving');
            UPDATE weir.waiting_usage SET reason = hold WHERE id = w.id;
        ELSE
            DELETE FROM weir.waiting_usage WHERE id = w.id;
        END IF;
        IF w.usage -> 'doubted' = 'true' THEN -- see weir.hold_changes
            INSERT INTO weir.waiting_usage (source, meter, reason, usage, noted_at)
            SELECT w.source, w.meter, 'lowered', to_jsonb(r) || (w.usage - '{key,tenant_key,value}'::text[]), w.noted_at
              FROM unnest(bill) b, weir.difference_readings(m, b.key, b.at, b.tenant_key, b.dimensions, -b.value) r;
        END IF;
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
        SELECT tenant_key, w.meter, sum(value * sign), at, dimensions, key
          FROM (SELECT *, 1 AS sign FROM unnest(bill)
                 UNION ALL
                SELECT *, -1 FROM jsonb_populate_recordset(NULL::weir.reading, w.data) WHERE w.reason = 'posted') u
         GROUP BY tenant_key, at, dimensions, key HAVING sum(value * sign) <> 0;
        most := most - 1;
        EXIT WHEN most = 0;
    END LOOP;
    RETURN most = 0;
END
$function$;
