-- Compares the ways in which a meter's events were recorded from since on, up to the transaction upto. If sampled, it
-- reads only the latest few hundred events of tenants that aren't held; without upto, the latest thousands that are uncounted.
--
-- The ways are outbox rows, the triggers of some followed tables, and the application's own raw usage. Of two ways, the
-- later one in this list has the copies, since outbox rows leave at once. An event is returned once for each pair of
-- ways that it is in, and n tells raw rows apart.
--
--   - together: its transaction has recorded the same quantity for its customer in both ways. A sample may have only a
--     part of a large transaction. It then takes a hundred events in each way, and nine of ten sampled copies must each
--     have an event of the earlier way with their quantity.
--   - partners: the events of the earlier way that its transaction has recorded for its customer.
--   - meanwhile: it isn't together, and both ways had such events before and after it.
--   - doubled: it is a copy, if the events are the same. Either it is together, or an event of the earlier way with its
--     customer and quantity was recorded within a minute, and has no other copy. Ways that only follow each other have none.
CREATE OR REPLACE FUNCTION weir.match_ways(m weir.meters, tables text[], since timestamp with time zone, upto xid8, sampled boolean)
 RETURNS TABLE(pair integer, is_copy boolean, n bigint, tenant_key text, value numeric, at timestamp with time zone, dimensions jsonb, customer text, quantity numeric, recorded_at timestamp with time zone, together boolean, partners bigint, meanwhile boolean, doubled boolean)
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET plan_cache_mode TO 'force_custom_plan'
 SET enable_sort TO 'on'
 SET jit TO 'off'
AS $function$
#variable_conflict use_column
DECLARE
    has_cutovers constant boolean := EXISTS (SELECT FROM weir.cutovers c WHERE c.meter = m.meter);
    held         constant text[] := (SELECT t.tenants FROM weir.two_ways t WHERE t.meter = m.meter AND t.since IS NOT NULL AND sampled);
    most_rows    constant integer := CASE WHEN upto IS NULL THEN 5000 WHEN sampled THEN 300 END;
    first_xact   constant xid8 := coalesce((SELECT pg_snapshot_xmin(snapshot) FROM weir.cursors WHERE source = 'usage' AND upto IS NULL),
                                           (SELECT min(p.lo) FROM weir.usage_partitions p WHERE (p.newest < since) IS NOT TRUE
                                               AND NOT EXISTS (SELECT FROM weir.usage_default)), '0');
BEGIN
    RETURN QUERY
    WITH raw AS MATERIALIZED (
        SELECT row_number() OVER () AS n, u.*, weir.customer_of(u.tenant_key, m, u.at) AS customer
          FROM (SELECT *
                  FROM (SELECT * FROM weir.usage WHERE xact >= first_xact AND (xact <= upto OR upto IS NULL)
                         ORDER BY xact DESC LIMIT 10 * most_rows) latest
                 WHERE meter = m.meter AND coalesce(value > 0, m.aggregate = 'count') AND inserted_at >= since
                   AND tenant_key <> ALL (coalesce(held, '{}'))
                 LIMIT most_rows) u
         WHERE NOT has_cutovers OR weir.bills(u.tenant_key, u.meter, u.at)
    ), customers AS (
        SELECT customer, CASE WHEN sampled THEN 5 * count(*) + 10 END AS most,
               min(min(inserted_at)) OVER () - CASE WHEN sampled THEN interval '1 day' ELSE '1 minute' END AS first, max(max(inserted_at)) OVER () AS last
          FROM raw
         GROUP BY customer
    ), events AS MATERIALIZED (
        SELECT CASE WHEN split_part(key, ':', 1) = ANY (tables) THEN 2 ELSE 3 END AS way, n, tenant_key, coalesce(value, 1) AS value, at, dimensions, customer,
               CASE m.aggregate WHEN 'count' THEN 1 ELSE value END AS quantity, inserted_at, xact::xid::text AS xid
          FROM raw
         UNION ALL
        SELECT 1, NULL, NULL, NULL, NULL, NULL, c.customer, (o.payload ->> 'value')::numeric, o.inserted_at, o.xid::text
          FROM customers c, LATERAL (
               (SELECT o.*, o.xmin AS xid FROM weir.outbox o
                 WHERE o.payload ? 'customer'
                   AND hashtext(CASE WHEN o.subject_kind = 'adjustment' THEN '' ELSE o.payload ->> 'customer' END) = hashtext(c.customer)
                   AND o.inserted_at BETWEEN c.first AND c.last
                 ORDER BY o.inserted_at DESC LIMIT c.most)
                UNION ALL
               (SELECT o.*, o.xmin FROM weir.outbox o
                 WHERE o.payload ? 'customer'
                   AND hashtext(CASE WHEN o.subject_kind = 'adjustment' THEN '' ELSE o.payload ->> 'customer' END) = hashtext(c.customer)
                   AND o.inserted_at > c.last
                 ORDER BY o.inserted_at LIMIT c.most)) o
         WHERE o.payload ->> 'customer' = c.customer AND weir.is_own_event(o.subject_kind, o.subject_ref, o.exporter, o.mode, o.payload, m)
    ), sides AS (
        SELECT p.pair, e.way = p.later AS is_copy, e.*
          FROM events e, (VALUES (1, 1, 2), (2, 1, 3), (3, 2, 3)) p (pair, earlier, later)
         WHERE e.way IN (p.earlier, p.later)
           AND p.earlier = ANY (ARRAY(SELECT DISTINCT way FROM events)) AND p.later = ANY (ARRAY(SELECT DISTINCT way FROM events))
    ), large AS MATERIALIZED (
        SELECT pair, customer, xid, array_agg(quantity) FILTER (WHERE is_copy) AS copies, min(n) FILTER (WHERE is_copy) AS example,
               array_agg(DISTINCT tenant_key) FILTER (WHERE NOT is_copy) AS tenants
          FROM sides
         WHERE sampled
         GROUP BY pair, customer, xid
        HAVING count(*) FILTER (WHERE NOT is_copy) >= 100 AND bool_or(is_copy)
    ), large_and_alike AS MATERIALIZED ( -- The two samples needn't overlap, so this reads all of the earlier way.
        SELECT l.pair, l.customer, l.xid
          FROM large l JOIN raw r ON r.n = l.example
         WHERE (SELECT sum(cardinality(copies)) FROM large) >= 100
           AND 9 * cardinality(l.copies) <= 10 * (SELECT count(*) FROM (
               SELECT unnest(l.copies)
               INTERSECT ALL
               (SELECT (o.payload ->> 'value')::numeric
                  FROM weir.outbox o
                 WHERE l.pair <> 3 AND o.payload ? 'customer'
                   AND hashtext(CASE WHEN o.subject_kind = 'adjustment' THEN '' ELSE o.payload ->> 'customer' END) = hashtext(l.customer)
                   AND o.inserted_at >= r.inserted_at AND o.xmin::text = l.xid AND o.payload ->> 'customer' = l.customer
                   AND weir.is_own_event(o.subject_kind, o.subject_ref, o.exporter, o.mode, o.payload, m)
                 UNION ALL
                SELECT CASE m.aggregate WHEN 'count' THEN 1 ELSE u.value END
                  FROM weir.usage u
                 WHERE l.pair = 3 AND u.xact = r.xact AND u.meter = m.meter AND u.tenant_key = ANY (l.tenants)
                   AND split_part(u.key, ':', 1) = ANY (tables))) equal)
    ), by_transaction AS (
        SELECT *, count(*) FILTER (WHERE NOT is_copy) OVER w AS partners,
               (sum(quantity) FILTER (WHERE is_copy) OVER w = sum(quantity) FILTER (WHERE NOT is_copy) OVER w) IS TRUE
               OR (pair, customer, xid) IN (TABLE large_and_alike) AS together
          FROM sides
        WINDOW w AS (PARTITION BY pair, customer, xid)
    ), by_time AS (
        SELECT *, count(*) FILTER (WHERE NOT is_copy) OVER alike AS originals,
               count(*) FILTER (WHERE NOT is_copy)
                   OVER (alike ORDER BY inserted_at RANGE BETWEEN interval '1 minute' PRECEDING AND interval '1 minute' FOLLOWING) > 0 AS is_near,
               greatest(coalesce(min(inserted_at) FILTER (WHERE is_copy) OVER ways, 'infinity'),
                        coalesce(min(inserted_at) FILTER (WHERE NOT is_copy) OVER ways, 'infinity')) AS both_from,
               least(max(inserted_at) FILTER (WHERE is_copy) OVER ways, max(inserted_at) FILTER (WHERE NOT is_copy) OVER ways) AS both_to
          FROM by_transaction
        WINDOW ways AS (PARTITION BY pair, together), alike AS (PARTITION BY pair, together, customer, quantity)
    )
    SELECT pair, is_copy, n, tenant_key::text COLLATE "default", value, at, dimensions, customer::text COLLATE "default", quantity, inserted_at,
           together, partners, NOT together AND inserted_at BETWEEN both_from AND both_to,
           is_copy AND (together OR is_near AND (both_from <= both_to OR partners > 0) AND originals >= row_number()
                        OVER (PARTITION BY pair, together, customer, quantity, is_copy, is_near ORDER BY inserted_at, at, tenant_key))
      FROM by_time;
END
$function$;
