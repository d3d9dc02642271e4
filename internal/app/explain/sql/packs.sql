-- Begins a statement with the packs of the customers $1 that may have usage between the bounds $2. A row of a pack is wide,
-- so this has only what readers choose by.
WITH packs AS MATERIALIZED (
    SELECT k.*
      FROM (SELECT DISTINCT unnest($1::text[])) c (name), LATERAL (
           SELECT id, leader, exporter, mode, customer, tenant_key, subject_kind, mapping_version, mapping_id,
                  shared_payload ->> 'meter' AS meter, shared_payload ->> 'feature' AS feature, shared_payload -> 'dimensions' AS dimensions,
                  items, total, used_from, used_until, least(inserted_from, accepted_from) AS attempted_from, accepted_until,
                  own_payloads IS NULL AS alike
             FROM weir.packs
            WHERE hashtext(customer) = hashtext(c.name) AND customer = c.name
              AND inserted_until >= ($2::timestamptz[])[1] - interval '35 days'
              AND used_until > $2[1] - interval '1 second' AND used_from < $2[cardinality($2)]
           OFFSET 0) k
)
