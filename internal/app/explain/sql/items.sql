-- Follows a list "unpacked" of packs, and a list "unbundled" of other items. Has those of their items that are the usage of
-- the customers $1 between the bounds $2. $3 has the identifiers of the cancelled ones.
--
-- A payload may contain anything, so no text is cast before it has matched. An item without a time that can be read is placed
-- where it was enqueued, and has no value. The items of windows are weir's own and many, so they get a cheaper test.
, stored AS (
    SELECT o.id, o.exporter, o.mode, o.tenant_key, o.subject_kind, o.subject_ref, o.mapping_version, o.payload, o.inserted_at,
           o.identity, d.state, d.open, d.mapping_id, d.first_attempt_at, d.abandoned_at, d.quarantine_reason, false AS packed
      FROM unbundled i, LATERAL (SELECT * FROM weir.outbox WHERE id = i.id OFFSET 0) o,
           LATERAL (SELECT * FROM weir.deliveries WHERE id = o.id LIMIT 1) d
     UNION ALL
    SELECT o.*
      FROM unpacked k, LATERAL (
           SELECT id, exporter, mode, tenant_key, subject_kind, subject_ref, mapping_version, payload, inserted_at,
                  identity, state, open, mapping_id, first_attempt_at, abandoned_at, quarantine_reason, true
             FROM weir.packed_items
            WHERE pack = k.id
           OFFSET 0) o
), read AS (
    SELECT o.*,
           CASE WHEN o.subject_kind = 'window' AND o.payload ->> 'timestamp' COLLATE "C" LIKE '20__-__-__T__:__:__Z'
                  OR octet_length(o.payload ->> 'timestamp') BETWEEN 20 AND 38
                     AND (o.packed -- weir.pack has checked it
                          OR o.payload ->> 'timestamp' COLLATE "C"
                             ~ ('^(?:20[0-9][0-9]-(?:(?:0[1-9]|1[0-2])-(?:0[1-9]|1[0-9]|2[0-8])|(?:0[13-9]|1[0-2])-(?:29|30)|(?:0[13578]|1[02])-31)'
                                || '|20(?:[02468][048]|[13579][26])-02-29)T(?:[01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](?:[.][0-9]+)?'
                                || '(?:Z|[-+](?:0[0-9]|1[0-5]):[0-5][0-9])$'))
                THEN (o.payload ->> 'timestamp')::timestamptz
                WHEN jsonb_typeof(o.payload -> 'timestamp') = 'number' AND o.payload ->> 'timestamp' COLLATE "C" ~ '^[0-9]{1,11}$'
                THEN to_timestamp((o.payload ->> 'timestamp')::bigint) END AS at
      FROM stored o
     WHERE o.payload ->> 'customer' = ANY ($1) AND o.subject_kind <> 'threshold' AND o.payload ?| '{meter,feature}'
       AND o.quarantine_reason IS DISTINCT FROM 'repeated' -- its usage is that of a packed item
    OFFSET 0
), items AS (
    SELECT o.id, o.exporter, o.mode, o.payload ->> 'customer' COLLATE "C" AS customer,
           coalesce(o.payload ->> 'meter', -- a feature that may have been sent stays with its meter
                    (SELECT rule ->> 'meter' FROM weir.feature_rule(o.exporter, o.payload ->> 'feature', o.mapping_version, o.mapping_id, o.first_attempt_at)
                      WHERE o.first_attempt_at IS NOT NULL), '') COLLATE "C" AS meter,
           coalesce(o.payload ->> 'feature', '') COLLATE "C" AS feature, o.tenant_key, m.at,
           CASE WHEN m.value IS NOT NULL THEN m.value
                WHEN o.at IS NOT NULL AND (o.subject_kind = 'window' AND ltrim(o.payload ->> 'value', '0123456789.-') = ''
                                           OR ltrim(o.payload ->> 'value', '0123456789') = '' AND octet_length(o.payload ->> 'value') BETWEEN 1 AND 30
                                           OR o.payload ->> 'value' COLLATE "C" ~ '^-?[0-9]{1,30}(?:[.][0-9]{1,30})?(?:[eE][-+]?[0-9]{1,2})?$')
                THEN (o.payload ->> 'value')::numeric END AS value,
           o.payload -> 'dimensions' AS dimensions,
           CASE WHEN strpos(o.subject_ref, '~') > 0
                 AND (SELECT true FROM weir.operations p WHERE p.item_id = o.id AND p.action = 'replace' AND p.to_state = 'pending' LIMIT 1) THEN 'replacement'
                WHEN o.subject_kind IN ('window', 'window_copy', 'carry') THEN o.subject_kind ELSE 'own' END AS kind,
           o.state, coalesce(m.attempted, o.first_attempt_at) AS first_attempt_at,
           CASE WHEN o.abandoned_at IS NOT NULL THEN 'abandoned'
                WHEN o.state IN ('accepted', 'confirmed')
                THEN CASE WHEN cardinality($3::text[]) > 0 AND 'weir_' || encode(o.identity, 'hex') IN (SELECT unnest($3)) THEN 'cancelled' ELSE '' END
                WHEN o.open THEN 'unsent'
                WHEN o.state <> 'quarantined' THEN o.state
                WHEN o.quarantine_reason = 'held' THEN 'held'
                WHEN o.quarantine_reason IN ('period_buffered', 'feature_buffered') THEN 'before_weir'
                ELSE 'quarantined' END AS fate,
           o.subject_kind, o.subject_ref, o.identity, m.value IS NOT NULL AS merged
      FROM read o, LATERAL (
           SELECT o.at - s * interval '1 second', a, o.at + (delay::int - s) * interval '1 second' - interval '1 microsecond'
             FROM weir.merged_items, unnest(seconds, amounts, attempt_delays) m (s, a, delay)
            WHERE o.subject_kind = 'window' AND NOT o.packed AND (id, inserted_at) = (o.id, o.inserted_at)
            UNION ALL
           SELECT coalesce(o.at, o.inserted_at), NULL, NULL) m (at, value, attempted)
     WHERE coalesce(o.at, o.inserted_at) >= ($2::timestamptz[])[1] AND coalesce(o.at, o.inserted_at) < $2[cardinality($2)] + interval '1 hour'
       AND m.at >= $2[1] AND m.at < $2[cardinality($2)]
)
