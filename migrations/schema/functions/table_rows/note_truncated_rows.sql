-- Notes in weir.deleted_rows what each TRUNCATE has removed at the tenants and times of some new usage: all that was
-- billed there until then. If weir has forgotten that, it may have been as much as the new usage.
CREATE OR REPLACE FUNCTION weir.note_truncated_rows(m weir.followed_meters, arrivals weir.usage[])
 RETURNS void
 LANGUAGE sql
AS $function$
WITH arrived AS (
    SELECT *, weir.row_time(m.mapping, key, at) AS row_at FROM unnest(arrivals)
), known AS MATERIALIZED (
    SELECT *, at AS row_at FROM weir.deleted_rows
     WHERE at = ANY (ARRAY(SELECT DISTINCT row_at FROM arrived) || 'infinity'::timestamptz) AND (source, meter) = (m.source, m.meter)
), times AS (
    SELECT tenant_key, row_at, min(key) AS key, max(inserted_at) AS arrived_at, sum(value) AS arrived,
           coalesce(sum(value) FILTER (WHERE xact IS NOT NULL), 0) AS recorded, hashtext(m.meter || ' ' || tenant_key) AS tenant_hash
      FROM arrived GROUP BY 1, 2
), truncations AS (
    SELECT t.*, k.deleted_at
      FROM times t
      LEFT JOIN (SELECT tenant_key, row_at, max(deleted_at) AS noted FROM known WHERE key IS NULL GROUP BY 1, 2) n USING (tenant_key, row_at)
      JOIN (SELECT DISTINCT deleted_at FROM known WHERE at = 'infinity') k
        ON k.deleted_at BETWEEN greatest(t.row_at, noted + interval '1 us') AND arrived_at
), steps (tenant_key, row_at, moment, stage, change) AS (
    SELECT tenant_key, row_at, '-infinity'::timestamptz, 0,
           CASE WHEN m.mapping ->> 'kind' = 'period_counters'
                THEN (SELECT sum(value) FROM weir.row_shares s WHERE (s.key, s.meter) = (t.key, m.meter)) - recorded
                WHEN billed IS NULL AND row_at < (SELECT least(complete_from, (SELECT min(at) FROM weir.billed_rows)) FROM weir.billed_rows_cursor) THEN arrived
                ELSE billed - recorded END
      FROM (SELECT DISTINCT ON (tenant_key, row_at) * FROM truncations) t
      LEFT JOIN (SELECT at AS row_at, tenant_hash, sum(value) AS billed FROM weir.billed_rows
                  WHERE at = ANY (ARRAY(SELECT DISTINCT row_at FROM truncations)) GROUP BY 1, 2) b USING (row_at, tenant_hash)
     UNION ALL SELECT tenant_key, row_at, deleted_at, 0, -value FROM known
     UNION ALL SELECT tenant_key, row_at, deleted_at, 1, 0 FROM truncations
     UNION ALL SELECT tenant_key, row_at, inserted_at, 2, value FROM arrived
)
INSERT INTO weir.deleted_rows (at, deleted_at, source, meter, tenant_key, value)
SELECT row_at, moment, m.source, m.meter, tenant_key,
       greatest(0, standing - lag(standing, 1, 0) OVER (PARTITION BY tenant_key, row_at ORDER BY moment))
  FROM (SELECT *, sum(change) OVER (PARTITION BY tenant_key, row_at ORDER BY moment, stage) AS standing FROM steps) summed
 WHERE stage = 1
$function$;
