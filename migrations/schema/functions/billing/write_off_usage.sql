-- Writes off held usage that began before a time, and returns how much. A null argument selects all. A window gives up
-- what it owed when it was held, and bills what has come since. Usage without a meter moves to weir.past_windows, so
-- the audit still adds up, and to weir.written_off_strays, so its tenant's page still shows it. A window that is held because
-- it lies in the future moves to weir.past_windows too: as a peak or a level, it would otherwise count when its time comes.
CREATE OR REPLACE FUNCTION weir.write_off_usage(tenant text, meter_name text, cause text, before timestamp with time zone)
 RETURNS TABLE(tenant_key text, meter text, held text, windows bigint, amount numeric)
 LANGUAGE sql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '10s'
AS $function$
SELECT FROM weir.cursors WHERE source = 'usage' FOR UPDATE; -- windows have one writer at a time
WITH chosen AS MATERIALIZED (
    SELECT *
      FROM weir.windows w
     WHERE w.held IS NOT NULL AND w.owed IS NOT NULL
       AND (w.tenant_key = tenant) IS NOT FALSE AND (w.meter = meter_name) IS NOT FALSE
       AND (w.held = cause) IS NOT FALSE AND (w.from_at < before) IS NOT FALSE
       FOR UPDATE
), dropped AS (
    DELETE FROM weir.windows w
     USING chosen c
     WHERE (w.source, w.tenant_key, w.meter, w.from_at, w.dimensions) = (c.source, c.tenant_key, c.meter, c.from_at, c.dimensions)
       AND c.held = 'future'
 RETURNING w.*
), keys AS (
    DELETE FROM weir.seen s
     USING dropped d
     WHERE (s.source, s.tenant_key, s.meter, s.from_at, s.dimensions) = (d.source, d.tenant_key, d.meter, d.from_at, d.dimensions)
), released AS (
    UPDATE weir.windows w
       SET written_off = c.owed + CASE WHEN w.aggregate = 'last' THEN 0 ELSE coalesce(w.written_off, 0) END,
           owed = NULL, held = NULL, next_at = now()
      FROM chosen c
     WHERE (w.source, w.tenant_key, w.meter, w.from_at, w.dimensions) = (c.source, c.tenant_key, c.meter, c.from_at, c.dimensions)
       AND c.held <> 'future'
), asked AS ( -- other windows of the same period may be held because of these
    INSERT INTO weir.flushes (tenant_key, edge) SELECT DISTINCT tenant_key, timestamptz 'infinity' FROM chosen
), strays AS (
    DELETE FROM weir.strays t
     WHERE NOT EXISTS (SELECT FROM weir.meters m WHERE m.meter = t.meter AND m.valid_from <= t.from_at)
       AND (t.tenant_key = tenant) IS NOT FALSE AND (t.meter = meter_name) IS NOT FALSE
       AND (CASE t.meter WHEN '' THEN 'invalid' ELSE 'unknown_meter' END = cause) IS NOT FALSE AND (t.from_at < before) IS NOT FALSE
 RETURNING *
), removed AS (
    SELECT source, meter, rows, value FROM strays
     UNION ALL
    SELECT source, meter, rows, value FROM dropped
), noted AS (
    INSERT INTO weir.past_windows AS p (source, meter, windows, rows, value, total, emitted, corrected)
    SELECT source, meter, 0, sum(rows), sum(value), 0, 0, 0 FROM removed GROUP BY source, meter
        ON CONFLICT (source, meter) DO UPDATE SET rows = p.rows + excluded.rows, value = p.value + excluded.value
), attributed AS (
    INSERT INTO weir.written_off_strays AS o (tenant_key, meter, from_at, rows, value, last_at)
    SELECT tenant_key, meter, from_at, sum(rows), sum(value), max(last_at) FROM strays GROUP BY 1, 2, 3
        ON CONFLICT (tenant_key, meter, from_at) DO UPDATE
       SET rows = o.rows + excluded.rows, value = o.value + excluded.value, last_at = greatest(o.last_at, excluded.last_at)
)
SELECT tenant_key, meter, held, count(*), CASE WHEN bool_and(aggregate = 'last') THEN max(owed) ELSE sum(owed) END FROM chosen GROUP BY 1, 2, 3
 UNION ALL
SELECT tenant_key, meter, CASE meter WHEN '' THEN 'invalid' ELSE 'unknown_meter' END, count(DISTINCT (from_at, rtrim(dimensions))), sum(value)
  FROM strays
 GROUP BY 1, 2
$function$;
