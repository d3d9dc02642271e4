
-- Adds up the runs among items. A row that lists ids is no run: its items are read one by one.
-- merged has the number and the sum of the items that were merged into one, and how many seconds they reach back.
SELECT array_agg(id) FILTER (WHERE part IS NULL OR cardinality(@opened::bigint[]) > 0),
       coalesce(rest ->> 'customer', ''), count(*) + coalesce(sum(merged[1]), 0)::bigint,
       coalesce(sum(value), 0) + coalesce(sum(merged[2]), 0), min(id),
       coalesce(min(at), 0), (min(ARRAY[at, id]))[2], coalesce(max(at), 0), (max(ARRAY[at, id]))[2],
       (max(ARRAY[at, id]))[2] <> -(max(ARRAY[at, -id]))[2], min(inserted_at), max(inserted_at)
  FROM (SELECT *,
               CASE WHEN jsonb_typeof(payload) = 'object' THEN payload - '{value,timestamp}'::text[] END AS rest,
               CASE WHEN (state = 'confirmed' OR state = 'accepted' AND NOT (@confirmed::bool[])[n])
                     AND accepted_at <= (@accepted_by::timestamptz[])[n] AND abandoned_at IS NULL AND value IS NOT NULL
                     AND subject_kind NOT IN ('carry', 'adjustment') AND strpos(subject_ref, '~') = 0
                     AND payload ? 'customer' AND (first_attempt_at IS NOT NULL OR NOT payload ? 'feature')
                     AND identity NOT IN (SELECT unnest(@apart_identities::bytea[]))
                     AND id NOT IN (SELECT unnest(@apart_ids::bigint[]))
                     AND (merged IS NULL OR place - merged[3] >= (@starts::bigint[])[n])
                    THEN n END AS part
          FROM (SELECT *, width_bucket(place, @starts::bigint[]) AS n
                  FROM items, LATERAL (
                       SELECT coalesce(((SELECT @origins::text::jsonb) -> (payload ->> 'customer'))::bigint, 0) + at) p (place)
                OFFSET 0) placed
        OFFSET 0) i
 GROUP BY part, tenant_key, subject_kind, destination_account, mapping_version, value = trunc(value), guessed, rule, rest,
          scale(merged[2]) > 0 IS TRUE,
          '0'::xid -- This type has no order, so Postgres hashes the items, which costs less than sorting them.
HAVING cardinality(@opened::bigint[]) = 0 OR part IS NOT NULL AND min(id) IN (SELECT unnest(@opened::bigint[]))
