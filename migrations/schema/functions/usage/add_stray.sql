-- Adds a counted row to weir.strays, from where the next pass takes it to its window.
CREATE OR REPLACE FUNCTION weir.add_stray(source text, tenant_key text, meter text, value numeric, at timestamp with time zone, dimensions jsonb, key text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
#variable_conflict use_column
DECLARE
    u      weir.usage := ROW (tenant_key, meter, value, at, dimensions, key, NULL, NULL);
    series text := dimensions::text;
BEGIN
    IF u.meter IN (SELECT meter FROM weir.weighted_meters) THEN -- a stray has one level, so spaces keep them apart
        SELECT coalesce(max(dimensions) || ' ', series) INTO series
          FROM weir.strays
         WHERE (source, meter, tenant_key, rtrim(dimensions), key) = (add_stray.source, u.meter, u.tenant_key, series, u.key)
           AND from_at BETWEEN date_bin('1 hour', u.at, '2000-01-01Z') AND u.at;
    END IF;
    INSERT INTO weir.strays AS s (source, tenant_key, meter, from_at, dimensions, key, to_at, rows, value, count, max, last, last_at)
    SELECT add_stray.source, u.tenant_key, u.meter,
           greatest(began, p.since, (SELECT max(since) FROM weir.payers WHERE tenant_key = u.tenant_key AND since <= u.at),
                    (SELECT max(moved_at) FROM weir.windows WHERE (tenant_key, meter) = (u.tenant_key, u.meter) AND moved_at <= u.at)),
           series, u.key, least(began + width, p.until), 1, u.value, CASE WHEN u.value < 0 THEN -1 ELSE 1 END, u.value, u.value, u.at
      FROM coalesce((SELECT m.width FROM weir.meters m WHERE meter = u.meter AND valid_from <= u.at ORDER BY valid_from DESC LIMIT 1), '1 hour') width,
           date_bin(width, u.at, '2000-01-01Z') began,
           weir.period(u.tenant_key, u.meter, u.at) p
        ON CONFLICT (source, meter, tenant_key, from_at, dimensions, key) DO UPDATE
       SET rows = s.rows + 1,
           value = s.value + excluded.value,
           count = s.count + excluded.count,
           max = greatest(s.max, excluded.max),
           last = CASE WHEN (excluded.last_at, excluded.last) > (s.last_at, s.last) THEN excluded.last ELSE s.last END,
           last_at = greatest(s.last_at, excluded.last_at);
END
$function$;
