-- Returns the items that are quarantined as max_value, with the ids $1 unless that is NULL, and whose correction isn't.
-- A correction has the item's subject_ref with :correction, or else the same time and dimensions. Those are looked for among
-- the customer's next items, of which it reads $2 in all.
WITH events AS MATERIALIZED (
    SELECT o.*, a.meter, weir.used_at(o.payload) AS at,
           substring(o.payload ->> 'value' FROM '^[0-9]{1,30}(?:[.][0-9]{1,30})?$')::numeric AS value
      FROM (SELECT id, meter FROM weir.attention
             WHERE reason = 'max_value' AND (id = ANY ($1::bigint[])) IS NOT FALSE
             ORDER BY id
             LIMIT 1000) a,
           LATERAL (SELECT * FROM weir.outbox WHERE id = a.id LIMIT 1) o
)
SELECT e.tenant_key, e.meter, coalesce(e.at, e.inserted_at), trim_scale(e.value)::text, trim_scale(c.value)::text,
       trim_scale(e.value + c.value)::text
  FROM events e, LATERAL (
       SELECT sum(substring(payload ->> 'value' FROM '^-[0-9]{1,30}(?:[.][0-9]{1,30})?$')::numeric) AS value
         FROM weir.items_by_id(ARRAY(
              SELECT id
                FROM weir.items_by_identity(ARRAY(
                     SELECT weir.identity(e.tenant_key, kind, e.subject_ref || ':correction', e.exporter, e.destination_account, e.mode,
                                          e.mapping_version)
                       FROM unnest(ARRAY[e.subject_kind, 'usage', 'correction']) kind))
               UNION
              SELECT id
                FROM (SELECT * FROM weir.outbox
                       WHERE (subject_kind = 'adjustment' OR payload ? 'customer') AND inserted_at >= e.inserted_at
                         AND hashtext(CASE WHEN subject_kind = 'adjustment' THEN '' ELSE payload ->> 'customer' END)
                             = hashtext(e.payload ->> 'customer')
                       ORDER BY inserted_at
                       LIMIT $2 / (SELECT count(*) FROM events)) o
               WHERE starts_with(payload ->> 'value', '-') AND (tenant_key, exporter) = (e.tenant_key, e.exporter)
                 AND weir.used_at(payload) = e.at
                 AND coalesce(payload -> 'dimensions', '{}') = coalesce(e.payload -> 'dimensions', '{}')
                 AND NOT starts_with(subject_kind, 'refund_of_')))
        WHERE state NOT IN ('quarantined', 'rejected') AND coalesce(payload ->> 'meter', payload ->> 'feature') = e.meter) c
 WHERE e.value > 0 AND c.value < 0
 ORDER BY e.value DESC, e.id
