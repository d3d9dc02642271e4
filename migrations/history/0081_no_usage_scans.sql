-- +goose Up

-- The next migration measures a row's changes without reading weir.usage.
DROP FUNCTION weir.review_rows(), weir.settle_remapped();
ALTER TABLE weir.followed_meters DROP COLUMN reviewed;
UPDATE weir.waiting_usage SET reason = 'untraced', was = NULL WHERE reason = 'remapped';
UPDATE weir.followed_meters SET digest = NULL; -- weir.configure then writes the triggers anew

-- +goose Down

-- +goose StatementBegin
ALTER TABLE weir.followed_meters ADD COLUMN reviewed xid8;

-- Bills the changes of rows that other settings have billed, by the usage that is recorded under their keys. A rise
-- bills no more than the row still lacks, and a fall refunds no more than it has cost. What can't be told so, as after
-- that usage is gone, loses its value in the column was, and waits for a person.
CREATE OR REPLACE FUNCTION weir.settle_remapped()
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_hashjoin TO 'on'
 SET enable_seqscan TO 'on'
AS $function$
DECLARE
    m weir.followed_meters;
BEGIN
    FOR m IN SELECT * FROM weir.followed_meters
              WHERE (source, meter) IN (SELECT source, meter FROM weir.waiting_usage WHERE reason = 'remapped' AND was IS NOT NULL)
                FOR UPDATE SKIP LOCKED
    LOOP
        LOCK weir.usage IN ACCESS SHARE MODE;
        WITH changes AS (
            SELECT r.key COLLATE "C" AS key, min(r.tenant_key COLLATE "C") AS tenant, min(r.at) AS moment, array_agg(w.id) AS ids,
                   sum(r.value) AS change, (array_agg(w.was ORDER BY w.id DESC))[1] AS total,
                   (array_agg(r.dimensions ORDER BY w.id DESC))[1] AS series,
                   every(w.reason = 'remapped' AND w.was IS NOT NULL) AND count(DISTINCT (r.tenant_key, r.at)) = 1 AS plain
              FROM weir.waiting_usage w, jsonb_populate_record(NULL::weir.reading, w.usage) r
             WHERE (w.source, w.meter) = (m.source, m.meter)
             GROUP BY 1
        ), judged AS (
            SELECT c.*, coalesce(u.billed, 0) AS billed,
                   plain AND m.row_key !~ 'epoch FROM'
                   AND coalesce(u.alike AND (u.tenant_key, u.at) = (tenant, moment), change > 0)
                   AND moment > ALL (SELECT newest + interval '1 hour' FROM weir.usage_partitions
                                      WHERE emptied_at IS NOT NULL AND newest IS NOT NULL) AS known
              FROM changes c
              LEFT JOIN (SELECT key COLLATE "C" AS key, sum(value) AS billed,
                                min(tenant_key COLLATE "C") AS tenant_key, min(at) AS at, count(DISTINCT (tenant_key, at)) = 1 AS alike
                           FROM weir.usage
                          WHERE meter = m.meter AND key COLLATE "C" IN (SELECT key FROM changes WHERE plain)
                          GROUP BY 1) u USING (key)
        ), unknown AS (
            UPDATE weir.waiting_usage SET was = NULL
             WHERE reason = 'remapped' AND was IS NOT NULL AND id IN (SELECT unnest(ids) FROM judged WHERE NOT known)
        ), taken AS (
            DELETE FROM weir.waiting_usage WHERE id IN (SELECT unnest(ids) FROM judged WHERE known) RETURNING id
        )
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
        SELECT tenant, m.meter, amount, moment, series, key
          FROM judged, greatest(least(total::numeric - billed, change), CASE WHEN change > 0 THEN 0 ELSE -billed END) amount
         WHERE known AND amount <> 0 AND ids[1] IN (TABLE taken);
    END LOOP;
END
$function$;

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

REVOKE ALL ON ROUTINE weir.review_rows(), weir.settle_remapped() FROM PUBLIC;
-- +goose StatementEnd
