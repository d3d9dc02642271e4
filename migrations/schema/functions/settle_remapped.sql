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
