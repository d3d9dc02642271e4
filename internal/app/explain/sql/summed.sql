-- Follows bundles.sql. Has the packs and bundles whose sums can stand for their items, since item_sums.sql would put those
-- into one row, and lists the rest. $7 has the times at which invoices were fixed. The meters and features $9 are levels,
-- which don't add up.
, finished AS (
    SELECT id AS pack, NULL::bigint AS bundle, exporter COLLATE "default", mode, customer, tenant_key, subject_kind, mapping_version, meter, feature,
           dimensions, items, total, used_from, used_until, mapping_id, attempted_from, accepted_until AS attempted_until
      FROM packs
     WHERE alike AND leader NOT IN (SELECT leader FROM weir.leaders(ARRAY(SELECT weir.packed_id(identity) FROM cancelled)))
     UNION ALL
    SELECT NULL, ids[1], exporter, mode, customer, tenant_key, subject_kind, mapping_version, meter, feature,
           dimensions, items, total, used_from, used_until, d.*
      FROM bundles b, LATERAL (
           SELECT CASE WHEN count(mapping_id) = count(*) AND min(mapping_id) = max(mapping_id) THEN min(mapping_id) END,
                  min(first_attempt_at), max(first_attempt_at)
             FROM weir.deliveries
            WHERE id = ANY (b.ids) AND state IN ('accepted', 'confirmed') AND abandoned_at IS NULL
           HAVING count(first_attempt_at) = b.items) d
     WHERE items >= 10 AND readable = items AND subject_kind <> 'carry'
       AND (subject_kind <> 'window' OR NOT EXISTS (SELECT FROM weir.merged_items WHERE id = ANY (b.ids)))
), summed AS MATERIALIZED (
    SELECT *
      FROM finished
     WHERE total IS NOT NULL AND items >= 10 -- so that a usual level needs no second reading
       AND used_from >= $2[1] AND used_from < $2[cardinality($2)]
       AND date_bin('1 hour', used_from, '2000-01-01Z') = date_bin('1 hour', used_until, '2000-01-01Z')
       AND width_bucket(used_from, $2) = width_bucket(used_until + interval '999999 microseconds', $2)
       AND width_bucket(attempted_from, $7::timestamptz[]) = width_bucket(attempted_until, $7)
       AND (meter IS NOT NULL OR mapping_id IS NOT NULL) -- or else the time of an item's attempt tells its meter
       AND coalesce(meter, feature) <> ALL ($9::text[]) AND coalesce(meter, feature) IS NOT NULL
), unpacked AS (
    SELECT id FROM packs WHERE id NOT IN (SELECT pack FROM summed WHERE pack IS NOT NULL)
), unbundled AS (
    SELECT unnest(ids) AS id FROM bundles WHERE ids[1] NOT IN (SELECT bundle FROM summed WHERE bundle IS NOT NULL)
)
