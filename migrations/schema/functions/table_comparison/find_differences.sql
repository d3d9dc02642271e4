-- Fills weir.row_differences for a pass. A row is its key and its time. Its value is compared with the sum of its usage,
-- whoever the tenant was.
CREATE OR REPLACE FUNCTION weir.find_differences(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    by_clock       boolean := weir.reads_clock(m.mapping);
    varies         boolean := weir.varies(m.mapping) OR by_clock;
    earlier_varies boolean := weir.varies(m.earlier -> 'mapping') OR weir.reads_clock(m.earlier -> 'mapping');
    filter_varies  boolean := weir.has_lookup(m.mapping ->> 'where');
    first_time     timestamptz := c.read_from;
    last_time      timestamptz := 'infinity';
    old_columns    bigint; -- the flags of those that the earlier settings' value has read
    new_columns    bigint; -- and of those that only today's reads
BEGIN
    IF (c.compared_at > m.remapped_at + interval '1 hour') IS NOT TRUE THEN -- later passes see too few of the earlier rows
        SELECT bit_or(flag) FILTER (WHERE was_read), bit_or(flag) FILTER (WHERE is_read AND NOT was_read)
          INTO old_columns, new_columns
          FROM weir.quantity_columns(m);
    END IF;
    IF c.resumed OR c.next_page > 0 THEN -- most usage is of rows that the budget has left out
        SELECT greatest(min(at) - interval '14 hours', first_time), max(at) + interval '14 hours' -- a time may have changed its zone
          INTO first_time, last_time
          FROM weir.compared_rows WHERE pass = c.pass;
    END IF;
    WITH sides AS (
        SELECT key, at, 1 AS rows, tenant_key, dimensions::text, excluded, value,
               NULL::numeric AS billed, NULL::timestamptz AS billed_at, NULL::numeric AS waiting, NULL AS offered_as, false AS unpriced,
               filled
          FROM weir.compared_rows
         WHERE pass = c.pass
         UNION ALL
        SELECT key, at, 0, NULL, NULL, NULL, NULL, value, inserted_at, NULL, NULL, false, NULL
          FROM weir.usage
         WHERE meter = m.meter AND at BETWEEN first_time AND last_time AND starts_with(key, m.source || ':')
         UNION ALL
        SELECT usage ->> 'key', (usage ->> 'at')::timestamptz, 0, NULL, NULL, NULL, NULL, NULL, NULL, (usage ->> 'value')::numeric,
               CASE WHEN usage ? 'compared' THEN usage ->> 'cause' END, false, NULL
          FROM weir.waiting_usage
         WHERE (source, meter) = (m.source, m.meter) AND was IS NULL AND reason <> 'invalid' AND usage ->> 'at' IS NOT NULL
         UNION ALL
        SELECT key, at, 0, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, true, NULL FROM weir.unpriced_rows(m.meter)
    ), sums AS (
        SELECT key, at, sum(rows) AS rows, min(tenant_key) AS tenant_key, min(dimensions) AS dimensions,
               bool_or(excluded) AS excluded, min(value) AS value, bool_or(unpriced) AS unpriced,
               coalesce(sum(billed), 0) AS billed, min(billed) AS smallest, max(billed) AS largest, min(billed_at) AS billed_at,
               sum(waiting) AS waiting, min(offered_as) AS offered_as, bit_or(filled) AS filled
          FROM sides
         GROUP BY key, at
        HAVING coalesce(min(value), 0) <> coalesce(sum(billed), 0) OR count(waiting) > 0 OR bool_or(unpriced)
            OR min(billed_at) < at - interval '24 hours'
    ), notes AS (
        INSERT INTO weir.row_notes (meter, key, row_at, note, noted_at)
        SELECT m.meter, key, at, 'priced', c.began_at FROM sums WHERE unpriced AND value = billed -- as by a price of 0
         UNION ALL
       (SELECT m.meter, key, at, 'ahead', billed_at FROM sums WHERE billed_at < at - interval '24 hours'
        EXCEPT
        SELECT meter, key, row_at, note, noted_at FROM weir.row_notes WHERE note = 'ahead')
    ), moved AS (
        -- The value was a + b, and is c + b now. If a is empty in all rows to which c adds something, a has moved to c.
        -- Otherwise the settings have a new price, which doesn't hold for earlier rows.
        SELECT key, at, old_columns & ~bit_or(filled) OVER () <> 0 AS column_moved
          FROM sums
         WHERE at < m.remapped_at AND filled & new_columns <> 0 AND value > billed AND (billed > 0 OR NOT filter_varies)
    ), explained AS (
        SELECT *, coalesce(value, 0) - billed - CASE rows WHEN 0 THEN coalesce(waiting, 0) ELSE 0 END AS lacking,
               CASE WHEN rows = 0 THEN 'vanished'
                    WHEN rows > 1 OR tenant_key IS NULL OR abs(value) >= 1e29 THEN NULL -- a row that changes can be met twice
                    WHEN offered_as IS NOT NULL THEN CASE WHEN value IS NOT NULL AND at >= c.rows_from THEN offered_as END
                    WHEN unpriced AND billed = 0 THEN 'late_price'
                    WHEN at < c.rows_from OR at > c.began_at AND billed_at IS NULL THEN NULL
                    WHEN at < m.remapped_at AND billed = 0 AND NOT varies AND NOT earlier_varies THEN 'earlier_settings'
                    WHEN column_moved THEN 'moved_column'
                    WHEN at < m.remapped_at AND value > 0 AND billed >= 5 * value AND NOT varies AND NOT earlier_varies
                     AND m.columns @> (m.earlier -> 'columns') THEN 'earlier_unit'
                    WHEN at < m.remapped_at THEN 'repriced'
                    -- The price came, and then the row rose. Only that rise was billed.
                    WHEN unpriced AND smallest > 0 AND value > billed AND NOT filter_varies THEN 'late_price'
                    WHEN by_clock OR varies AND NOT excluded THEN 'repriced'
                    ELSE 'differs' END AS cause
          FROM sums
          LEFT JOIN moved USING (key, at)
    )
    INSERT INTO weir.row_differences (pass, key, at, tenant_key, dimensions, value, lacking, offered, cause)
    SELECT c.pass, key, at, tenant_key, dimensions::jsonb, coalesce(value, 0), lacking,
           CASE WHEN offered_as IS NOT NULL THEN waiting END, cause
      FROM explained
     WHERE cause IS NOT NULL
       -- Less than this is rounding, as after a column of floats got another type.
       AND (abs(lacking) > weir.clamp(abs(billed) * 1e-5, 1e-15, 1e-3) OR offered_as IS NOT NULL)
       -- A repriced row matters only if it may have been billed twice, or would seem to lack its quantity.
       AND (cause <> 'repriced' OR value = largest OR coalesce(value, 0) = 0);
END
$function$;
