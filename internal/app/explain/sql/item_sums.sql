-- Follows summed.sql and items.sql. Adds the items up by hour and by dimensions. $7 are the times at which invoices were
-- fixed. The dimensions of windows' items are needed only if windows were removed, which $8 says.
, parts AS MATERIALIZED (
    SELECT exporter, mode, customer, meter, feature, kind, tenant_key, fate, dimensions, min(at) AS at, max(at) AS last,
           min(first_attempt_at) AS attempted, count(*) AS items, count(value) AS readable, sum(value) AS total,
           max(ARRAY[date_part('epoch', date_trunc('second', at))::bigint, id, value]) -- a window's level has no dimensions
           FILTER (WHERE kind <> 'window' OR dimensions IS NULL) AS latest, false AS summed
      FROM items
     GROUP BY exporter, mode, customer, meter, feature, kind, tenant_key, fate, dimensions, width_bucket(at, $2),
              date_bin('1 hour', at, '2000-01-01Z'), width_bucket(first_attempt_at, $7::timestamptz[])
     UNION ALL
    SELECT exporter, mode, customer,
           coalesce(meter, (SELECT rule ->> 'meter' FROM weir.feature_rule(exporter, k.feature, mapping_version, mapping_id, attempted_from)), ''),
           coalesce(feature, ''),
           CASE WHEN subject_kind IN ('window', 'window_copy') THEN subject_kind ELSE 'own' END, tenant_key, '',
           dimensions, used_from, used_until, attempted_from, items, items, total, NULL, true
      FROM summed k
)
SELECT exporter, mode, customer, meter, feature, kind, min(at), NULL, tenant_key, fate, min(attempted), sum(items)::bigint,
       sum(readable)::bigint, coalesce(sum(total), 0), max(last), coalesce((max(latest))[3], 0), bool_or(summed)
  FROM parts
 GROUP BY exporter, mode, customer, meter, feature, kind, width_bucket(at, $2), date_bin('1 hour', at, '2000-01-01Z'), tenant_key, fate,
          width_bucket(attempted, $7)
 UNION ALL
SELECT exporter, mode, customer, meter, feature, kind, min(at), coalesce(dimensions::text, ''), '', '', NULL, sum(items)::bigint,
       sum(readable)::bigint, coalesce(sum(total), 0), max(last), 0, false
  FROM parts
 WHERE kind IN ('own', 'window_copy') OR kind = 'window' AND $8
 GROUP BY exporter, mode, customer, meter, feature, kind, width_bucket(at, $2), dimensions
