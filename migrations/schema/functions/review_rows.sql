-- Gives a refund to the tenant that was billed for the row, and forgets the rows that ended long ago.
--
-- A trigger refunds the tenant that a lookup finds today, who is another if the row's parent has moved. The row's
-- recorded usage then adds up to less than 0 for that tenant, and to more for an earlier one. Usage that waits might
-- explain the same sums, so it puts the review off.
CREATE OR REPLACE FUNCTION weir.review_rows()
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    m     weir.followed_meters;
    ended xid8 := pg_snapshot_xmin(pg_current_snapshot());
    keys  text[];
    first timestamptz;
    floor xid8; -- earlier transactions ended before those events
BEGIN
    PERFORM weir.settle_remapped();
    FOR m IN SELECT * FROM weir.followed_meters f
              WHERE mapping ->> 'kind' IN ('sum', 'count') AND weir.has_lookup(mapping ->> 'tenant')
                AND row_key !~ 'epoch FROM'
                AND (reviewed > ended OR EXISTS (SELECT FROM weir.usage WHERE xact >= coalesce(reviewed, '0') AND meter = f.meter))
                FOR UPDATE SKIP LOCKED
    LOOP
        floor := CASE WHEN m.reviewed <= ended THEN m.reviewed ELSE '0' END; -- a copy has other ids
        SELECT array_agg(key), min(at) INTO keys, first
          FROM weir.usage WHERE xact >= floor AND meter = m.meter AND value < 0 AND starts_with(key, m.source || ':');
        SELECT least(coalesce(max(hi), '0'), floor) INTO floor
          FROM weir.usage_partitions WHERE newest < first - interval '1 hour';
        WITH shares AS (
            SELECT key, at, tenant_key, dimensions, sum(value) AS total, min(xact) AS xact
              FROM weir.usage
             WHERE keys IS NOT NULL AND xact >= floor AND meter = m.meter AND key IN (SELECT unnest(keys))
             GROUP BY 1, 2, 3, 4
        ), lined AS ( -- what is billed and what is refunded, each end to end
            SELECT *, numrange(sum(abs(total)) OVER side - abs(total), sum(abs(total)) OVER side) AS part
              FROM shares
            WINDOW side AS (PARTITION BY key, at, total > 0 ORDER BY xact, tenant_key, dimensions)
        )
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
        SELECT tenant, m.meter, sign * (upper(b.part * r.part) - lower(b.part * r.part)), at, series, key
          FROM lined b JOIN lined r USING (key, at),
               LATERAL (VALUES (b.tenant_key, b.dimensions, -1), (r.tenant_key, r.dimensions, 1)) v (tenant, series, sign)
         WHERE b.total > 0 AND r.total < 0 AND b.xact < r.xact AND b.part && r.part
           AND NOT EXISTS (SELECT FROM weir.waiting_usage WHERE meter = m.meter AND reason <> 'invalid');
        CONTINUE WHEN EXISTS (SELECT FROM weir.waiting_usage WHERE meter = m.meter AND reason <> 'invalid');
        UPDATE weir.followed_meters SET reviewed = ended WHERE (source, meter) = (m.source, m.meter);
    END LOOP;
    DELETE FROM weir.spans
     WHERE (meter, key) IN (SELECT meter, key FROM weir.spans
                             WHERE seen_at IS NULL OR (seen ->> 'until')::timestamptz < now() - interval '91 days'
                             LIMIT 100000 FOR UPDATE SKIP LOCKED);
END
$function$;
