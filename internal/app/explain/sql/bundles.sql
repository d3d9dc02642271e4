-- Follows packs.sql. Puts the customers' items that aren't packed into bundles, which are like packs: alike in all but
-- their values, and used within ten minutes. That takes a fifth of the time of reading them one by one, since only a
-- bundle's first and last time are parsed. It leaves out the bundles that lie outside the bounds.
--
-- It reads what was enqueued in the spans with the starts $4 and the ends $5, by outbox_customer_idx, and the items with the
-- ids $6. $3 has the identifiers of the cancelled items.
, live AS (
    SELECT o.*
      FROM unnest($4::timestamptz[], $5::timestamptz[]) span (since, until), LATERAL (
           SELECT *
             FROM weir.outbox o
            WHERE (o.subject_kind = 'adjustment' OR o.payload ? 'customer')
              AND hashtext(CASE WHEN o.subject_kind = 'adjustment' THEN '' ELSE o.payload ->> 'customer' END)
                  = ANY (ARRAY(SELECT hashtext(c) FROM unnest($1::text[]) c))
              AND o.inserted_at >= span.since AND o.inserted_at < span.until
           OFFSET 0) o
     UNION ALL
    SELECT o.*
      FROM unnest($6::bigint[]) i (id), LATERAL (SELECT * FROM weir.outbox WHERE id = i.id OFFSET 0) o
     WHERE width_bucket(o.inserted_at, $4) = width_bucket(o.inserted_at, $5) -- it is in none of the spans
), cancelled AS MATERIALIZED (
    SELECT decode(substring(c FROM '^weir_([0-9a-f]{64})$'), 'hex') AS identity FROM unnest($3::text[]) c
), grouped AS (
    SELECT exporter, mode, customer, tenant_key, subject_kind, mapping_version, meter, feature, dimensions, is_number,
           array_agg(id) AS ids, count(value) AS readable, sum(value) AS total, min(stamp) AS first_stamp, max(stamp) AS last_stamp
      FROM (SELECT id, exporter, mode, tenant_key, subject_kind, mapping_version, payload ->> 'customer' AS customer,
                   payload ->> 'meter' AS meter, payload ->> 'feature' AS feature, payload -> 'dimensions' AS dimensions,
                   payload ->> 'timestamp' COLLATE "C" AS stamp, jsonb_typeof(payload -> 'timestamp') = 'number' AS is_number,
                   CASE WHEN strpos(subject_ref, '~') > 0 OR cardinality($3) > 0 AND identity IN (TABLE cancelled) THEN NULL
                        WHEN jsonb_typeof(payload -> 'value') = 'number' THEN (payload -> 'value')::numeric
                        WHEN payload ->> 'value' COLLATE "C" ~ '^-?[0-9]+(?:[.][0-9]+)?$' AND octet_length(payload ->> 'value') <= 30
                        THEN (payload ->> 'value')::numeric END AS value -- NULL for an item that no sum may stand for
              FROM live
            OFFSET 0) o
     GROUP BY exporter, mode, customer, tenant_key, subject_kind, mapping_version, meter, feature, dimensions, is_number,
              CASE WHEN is_number THEN left(stamp, 8) || octet_length(stamp) -- 100 seconds
                   WHEN stamp LIKE '%Z' THEN left(stamp, 15)
                   ELSE left(stamp, 15) || right(stamp, 6) END
), bundles AS MATERIALIZED (
    SELECT g.*, cardinality(ids) AS items, used_from, used_until
      FROM grouped g, LATERAL (
           SELECT weir.used_at(jsonb_build_object('timestamp', CASE WHEN is_number THEN first_stamp::jsonb ELSE to_jsonb(first_stamp) END)),
                  weir.used_at(jsonb_build_object('timestamp', CASE WHEN is_number THEN last_stamp::jsonb ELSE to_jsonb(last_stamp) END))
           OFFSET 0) t (used_from, used_until)
     WHERE customer = ANY ($1) AND subject_kind <> 'threshold'
       AND (used_from IS NULL OR used_until IS NULL
            OR used_until > $2[1] - interval '1 second' AND used_from < $2[cardinality($2)] + interval '1 hour') -- see merged_items
)
