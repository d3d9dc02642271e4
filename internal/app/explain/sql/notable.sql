-- Follows meters.sql. Returns the ids of the items that hourly totals can't stand for. It may have those of other
-- customers and periods too. $2 and $3 bound the periods, and $4 has the identifiers of the cancelled items.
SELECT ARRAY(
       SELECT id FROM weir.deliveries WHERE open
        UNION
       SELECT id FROM weir.deliveries WHERE attention
        UNION -- abandoned, carried forward, replaced, or sent again
       SELECT item_id FROM weir.operations WHERE at >= $2::timestamptz - interval '35 days'
        UNION
       SELECT o.id
         FROM unnest($4::text[]) cancelled, LATERAL (
              SELECT id FROM weir.by_identity(decode(substring(cancelled FROM '^weir_([0-9a-f]{64})$'), 'hex'))
               LIMIT 1) o
        UNION -- of levels and peaks, whose totals don't add up
       SELECT item.id
         FROM meters m, LATERAL (
              SELECT w FROM weir.windows w
               WHERE (tenant_key, meter) = (m.tenant_key, m.meter) AND source || '' = m.source
                 AND aggregate IN ('last', 'max', 'unique') AND revision > 0
                 AND greatest(last_at, billed_at) >= $2 AND from_at < $3::timestamptz + interval '1 minute'
              OFFSET 0) series, weir.window_items(series.w) item)
