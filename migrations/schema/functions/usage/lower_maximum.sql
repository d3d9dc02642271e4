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
