-- Follows meters.sql. Returns what is to be known before the usage of the tenants $1 and the customers $2 is read: see the
-- type surroundings. $3 is a moment in the periods, or NULL for now.
, moment AS (
    SELECT date_trunc('minute', coalesce($3::timestamptz, now())) + interval '59 seconds' AS at -- periods are matched by the minute
), periods AS ( -- The tenants of a customer share its periods, so a few of them do.
    SELECT m.meter, p.begins, p.ends, p.anchor IS NOT NULL AS known, 1 AS rank, t.tenant_key
      FROM (SELECT t AS tenant_key FROM unnest($1::text[]) t ORDER BY EXISTS (SELECT FROM weir.edges e WHERE e.tenant_key = t) DESC, t LIMIT 3) t,
           (SELECT meter FROM weir.meters UNION SELECT NULL) m, moment, weir.period(t.tenant_key, m.meter, moment.at) p
     UNION ALL
    SELECT NULL, begins, ends, true, 2, '' FROM weir.periods, moment WHERE customer = ANY ($2::text[]) AND begins <= at AND at < ends
)
SELECT now(),
       array_remove(ARRAY[
           (SELECT min((SELECT min(w.from_at) FROM weir.windows w
                         WHERE (w.source, w.tenant_key, w.meter) = (m.source, m.tenant_key, m.meter))) FROM meters m),
           (SELECT max((w).last_at) FROM latest),
           (SELECT min(from_at) FROM weir.written_off_strays WHERE tenant_key = ANY ($1)),
           (SELECT max(last_at) FROM weir.written_off_strays WHERE tenant_key = ANY ($1))], NULL),
       (SELECT json_object_agg(coalesce(meter, ''), json_build_object('from', begins, 'to', ends, 'known', known))
          FROM (SELECT DISTINCT ON (meter) * FROM periods ORDER BY meter, known DESC, rank, tenant_key, begins) p),
       -- Items go in the order of their age, so the oldest that a lane has left tells how far that has got.
       CASE WHEN EXISTS (SELECT FROM weir.removals WHERE merged_in IS NULL) OR EXISTS (SELECT FROM weir.removed_items) THEN
       (SELECT coalesce(json_object_agg(exporter, at), '{}')
          FROM (SELECT exporter, coalesce(min(confirmed_at), min(accepted_at), now()) + interval '1 day' AS at
                  FROM ((SELECT exporter, confirmed_at, accepted_at FROM weir.deliveries ORDER BY id LIMIT 1000)
                         UNION ALL
                        (SELECT exporter, confirmed_until, accepted_from FROM weir.packs ORDER BY id LIMIT 1000)) d
                 GROUP BY 1) oldest) END,
       EXISTS (SELECT FROM weir.past_windows WHERE windows > 0),
       (SELECT max(newest) FROM weir.usage_partitions WHERE emptied_at IS NOT NULL AND rows > 0),
       (SELECT min(u.inserted_at)
          FROM weir.cursors c,
               LATERAL (SELECT inserted_at FROM weir.usage WHERE xact >= pg_snapshot_xmax(c.snapshot) ORDER BY xact LIMIT 1) u
         WHERE c.source = 'usage')
