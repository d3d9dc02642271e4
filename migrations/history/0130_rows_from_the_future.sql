-- +goose Up

-- +goose StatementBegin
-- Lowers the maximum of a series in each source's window of a moment, and returns the windows that it has changed. What
-- somebody has enqueued by hand to correct it counts once, as emitted. Items that a person has abandoned no longer
-- count as emitted, unless they were replaced or may have arrived. A window that has begun also forgets a time in the future.
CREATE OR REPLACE FUNCTION weir.lower_maximum(tenant text, meter_name text, series jsonb, moment timestamp with time zone, maximum numeric, enqueued numeric)
 RETURNS TABLE(source text, from_at timestamp with time zone, was numeric, total numeric)
 LANGUAGE sql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '10s'
AS $function$
SELECT FROM weir.cursors WHERE source = 'usage' FOR UPDATE; -- windows have one writer at a time
WITH found AS MATERIALIZED (
    SELECT DISTINCT ON (source) source, from_at, dimensions, total, revision, from_at <= now() AND moment > now() AND last_at > now() AS is_ahead,
           (SELECT coalesce(sum(i.value) - coalesce(w.abandoned, 0), 0)
              FROM weir.window_items(w) i JOIN weir.deliveries d USING (id)
             WHERE abandoned_by <> 'weir' AND (state = 'rejected' OR first_attempt_at IS NULL)
               AND NOT EXISTS (SELECT FROM weir.operations WHERE item_id = d.id AND action = 'replace')) AS lost, lowered
      FROM weir.windows w
     WHERE tenant_key = tenant AND meter = meter_name AND aggregate = 'max' AND dimensions = series::text
       AND from_at <= moment AND (moment < to_at OR moment <= last_at)
     ORDER BY source, from_at DESC
), wrong AS (
    SELECT *, CASE WHEN row_number() OVER (ORDER BY revision DESC, source) = 1 THEN enqueued ELSE 0 END AS by_hand
      FROM found
     WHERE total > maximum OR total = maximum AND (is_ahead OR lowered AND lost <> 0)
)
UPDATE weir.windows w
   SET total = maximum, lowered = true, next_at = now(), abandoned = coalesce(w.abandoned, 0) + lost,
       emitted = w.emitted + f.by_hand - lost, corrected = w.corrected - f.by_hand + lost,
       first_at = CASE WHEN is_ahead AND w.first_at > now() THEN now() ELSE w.first_at END,
       last_at = CASE WHEN is_ahead THEN greatest(now(), w.billed_at) ELSE w.last_at END,
       last = CASE WHEN is_ahead THEN ARRAY[extract(epoch FROM greatest(now(), w.billed_at)), maximum] ELSE w.last END
  FROM wrong f
 WHERE (w.source, w.tenant_key, w.meter, w.from_at, w.dimensions) = (f.source, tenant, meter_name, f.from_at, f.dimensions)
   AND (f.by_hand = 0 OR w.revision > 0)
RETURNING w.source, w.from_at, f.total, w.total
$function$;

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
-- +goose StatementEnd

-- +goose Down

-- +goose StatementBegin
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
), released AS (
    UPDATE weir.windows w
       SET written_off = c.owed + CASE WHEN w.aggregate = 'last' THEN 0 ELSE coalesce(w.written_off, 0) END,
           owed = NULL, held = NULL, next_at = now()
      FROM chosen c
     WHERE (w.source, w.tenant_key, w.meter, w.from_at, w.dimensions) = (c.source, c.tenant_key, c.meter, c.from_at, c.dimensions)
), asked AS ( -- other windows of the same period may be held because of these
    INSERT INTO weir.flushes (tenant_key, edge) SELECT DISTINCT tenant_key, timestamptz 'infinity' FROM chosen
), strays AS (
    DELETE FROM weir.strays t
     WHERE NOT EXISTS (SELECT FROM weir.meters m WHERE m.meter = t.meter AND m.valid_from <= t.from_at)
       AND (t.tenant_key = tenant) IS NOT FALSE AND (t.meter = meter_name) IS NOT FALSE
       AND (CASE t.meter WHEN '' THEN 'invalid' ELSE 'unknown_meter' END = cause) IS NOT FALSE AND (t.from_at < before) IS NOT FALSE
 RETURNING *
), noted AS (
    INSERT INTO weir.past_windows AS p (source, meter, windows, rows, value, total, emitted, corrected)
    SELECT source, meter, 0, sum(rows), sum(value), 0, 0, 0 FROM strays GROUP BY source, meter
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

CREATE OR REPLACE FUNCTION weir.lower_maximum(tenant text, meter_name text, series jsonb, moment timestamp with time zone, maximum numeric, enqueued numeric)
 RETURNS TABLE(source text, from_at timestamp with time zone, was numeric, total numeric)
 LANGUAGE sql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '10s'
AS $function$
SELECT FROM weir.cursors WHERE source = 'usage' FOR UPDATE; -- windows have one writer at a time
WITH found AS MATERIALIZED (
    SELECT DISTINCT ON (source) source, from_at, dimensions, total, revision,
           (SELECT coalesce(sum(i.value) - coalesce(w.abandoned, 0), 0)
              FROM weir.window_items(w) i JOIN weir.deliveries d USING (id)
             WHERE abandoned_by <> 'weir' AND (state = 'rejected' OR first_attempt_at IS NULL)
               AND NOT EXISTS (SELECT FROM weir.operations WHERE item_id = d.id AND action = 'replace')) AS lost, lowered
      FROM weir.windows w
     WHERE tenant_key = tenant AND meter = meter_name AND aggregate = 'max' AND dimensions = series::text
       AND from_at <= moment AND (moment < to_at OR moment <= last_at)
     ORDER BY source, from_at DESC
), wrong AS (
    SELECT *, CASE WHEN row_number() OVER (ORDER BY revision DESC, source) = 1 THEN enqueued ELSE 0 END AS by_hand
      FROM found
     WHERE total > maximum OR total = maximum AND lowered AND lost <> 0
)
UPDATE weir.windows w
   SET total = maximum, lowered = true, next_at = now(), abandoned = coalesce(w.abandoned, 0) + lost,
       emitted = w.emitted + f.by_hand - lost, corrected = w.corrected - f.by_hand + lost
  FROM wrong f
 WHERE (w.source, w.tenant_key, w.meter, w.from_at, w.dimensions) = (f.source, tenant, meter_name, f.from_at, f.dimensions)
   AND (f.by_hand = 0 OR w.revision > 0)
RETURNING w.source, w.from_at, f.total, w.total
$function$;
-- +goose StatementEnd
