-- Follows packs.sql. Has the packs whose sums can stand for their items, since item_sums.sql would put those into one row.
-- $3 has the identifiers of the cancelled items, and $7 the times at which invoices were fixed. The meters and features $9
-- are levels, of which a pack has no summary.
, cancelled_in AS MATERIALIZED (
    SELECT leader
      FROM weir.leaders(ARRAY(SELECT weir.packed_id(decode(substring(c FROM '^weir_([0-9a-f]{64})$'), 'hex'))
                                FROM unnest($3::text[]) c
                               WHERE EXISTS (TABLE packs)))
), summed AS MATERIALIZED (
    SELECT *
      FROM packs k, LATERAL (SELECT used_until + interval '999999 microseconds') e (last_moment)
     WHERE alike AND total IS NOT NULL AND shared_payload ?| '{meter,feature}'
       AND items >= 10 -- so that a usual level needs no second reading
       AND date_bin('1 hour', used_from, '2000-01-01Z') = date_bin('1 hour', used_until, '2000-01-01Z')
       AND width_bucket(used_from, $2) = width_bucket(last_moment, $2)
       AND width_bucket(attempted_from, $7::timestamptz[]) = width_bucket(accepted_until, $7)
       AND (shared_payload ? 'meter' OR mapping_id IS NOT NULL) -- or else the time of an item's attempt tells its meter
       AND coalesce(shared_payload ->> 'meter', shared_payload ->> 'feature', '') <> ALL ($9::text[])
       AND leader NOT IN (TABLE cancelled_in)
), unpacked AS (
    SELECT id FROM packs WHERE id NOT IN (SELECT id FROM summed)
)
