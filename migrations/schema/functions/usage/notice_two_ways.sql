-- Takes some of the rows that a pass counts, and notes in weir.two_ways the tenants whose events of a sum or count
-- seem to be recorded in two ways. A repeat changes no peak or level.
--
-- That both ways are in use means nothing: during a rolling deployment each event takes one of them, and quantities
-- recur. So an event has a partner only in these cases, in the words of weir.match_ways():
--
--   - An event is together. Sharing a transaction isn't enough.
--   - While both ways were in use, they have got each customer's quantities equally often, with few exceptions. For at
--     least ten different quantities, one way's event directly follows the other's. Five held tenants stand for that.
--
-- Most of a tenant's events must have one. If its ways overlap only for a while, it takes most of that time's events, and
-- five copies: its own, or those of all tenants, if most of the later way's events are copies.
--
-- A meter with one way costs a look at its customers' latest items.
CREATE OR REPLACE FUNCTION weir.notice_two_ways(counted json)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET plan_cache_mode TO 'force_generic_plan'
 SET enable_seqscan TO 'off'
 SET enable_bitmapscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    suspect  record;
    earliest timestamptz;
    held     text[];
    upto     xid8;
BEGIN
    FOR suspect IN
        SELECT DISTINCT ON (r.meter) known.m, known.tables, known.answered_to, known.held, r.xact
          FROM (SELECT meter, tenant_key, max(at) AS at, max(xact) AS xact, array_agg(DISTINCT split_part(coalesce(key, ''), ':', 1)) AS origins
                  FROM json_to_recordset(counted) AS c (meter text COLLATE "C", tenant_key text COLLATE "C", key text, at timestamptz, xact numeric)
                 GROUP BY 1, 2
                 LIMIT 50) r,
               LATERAL (SELECT m, ARRAY(SELECT source::text FROM weir.followed_meters f WHERE f.meter = m.meter) AS tables,
                               coalesce(t.answered_to, '-infinity') AS answered_to, CASE WHEN t.since IS NULL THEN '{}' ELSE t.tenants END AS held
                          FROM weir.meters m
                          LEFT JOIN weir.two_ways t USING (meter)
                         WHERE m.meter = r.meter AND m.valid_from <= r.at
                         ORDER BY m.valid_from DESC
                         LIMIT 1) known,
               LATERAL (SELECT weir.customer_of(r.tenant_key, known.m, r.at) AS customer OFFSET 0) payer
         WHERE (known.m).aggregate IN ('sum', 'count') AND known.held IS NOT NULL AND known.answered_to < 'infinity'
           AND (known.tables <> '{}' AND NOT r.origins COLLATE "C" <@ known.tables
                OR EXISTS (SELECT FROM (SELECT * FROM weir.outbox o
                                         WHERE o.payload ? 'customer'
                                           AND hashtext(CASE WHEN o.subject_kind = 'adjustment' THEN '' ELSE o.payload ->> 'customer' END)
                                               = hashtext(payer.customer)
                                           AND o.inserted_at > least(r.at, now()) - interval '1 day'
                                         ORDER BY o.inserted_at DESC
                                         LIMIT 20) latest
                            WHERE weir.is_own_event(subject_kind, subject_ref, exporter, mode, payload, known.m)))
         ORDER BY r.meter, r.xact DESC
    LOOP
        held := suspect.held;
        FOREACH upto IN ARRAY ARRAY[suspect.xact::text::xid8, NULL] LOOP -- once a tenant is held, all that this pass counts
            EXIT WHEN upto IS NULL AND held = '{}';
            WITH events AS MATERIALIZED (
                SELECT *, lag(quantity) OVER w = quantity AND lag(is_copy) OVER w <> is_copy AS follows,
                       recorded_at BETWEEN greatest(min(recorded_at) FILTER (WHERE is_copy) OVER c, min(recorded_at) FILTER (WHERE NOT is_copy) OVER c)
                                       AND least(max(recorded_at) FILTER (WHERE is_copy) OVER c, max(recorded_at) FILTER (WHERE NOT is_copy) OVER c) AS overlapping
                  FROM weir.match_ways(suspect.m, suspect.tables, suspect.answered_to, upto, sampled => true)
                WINDOW c AS (PARTITION BY pair, customer), w AS (c ORDER BY recorded_at)
            ), quantities AS (
                SELECT pair, quantity, bool_or(doubled) AND 2 * count(*) FILTER (WHERE is_copy) = count(*) AS is_even, bool_or(follows) AS follows
                  FROM events
                 WHERE meanwhile
                 GROUP BY pair, customer, quantity
            ), customers AS (
                SELECT array_agg(DISTINCT tenant_key) FILTER (WHERE is_copy AND paired > 0) AS tenants, min(recorded_at) FILTER (WHERE paired > 0) AS first,
                       count(*) FILTER (WHERE is_copy AND paired > 0) AS copies, sum(paired) AS paired, count(*) AS events,
                       count(*) FILTER (WHERE overlapping AND paired = 0) AS single,
                       sum(count(*) FILTER (WHERE is_copy AND paired > 0)) OVER () AS all_copies, sum(count(*) FILTER (WHERE is_copy)) OVER () AS all_raw
                  FROM events, LATERAL (SELECT CASE -- how many events with a partner this one stands for
                       WHEN together THEN 1
                       WHEN doubled AND (cardinality(held) >= 5 OR pair = ANY (ARRAY(SELECT pair FROM quantities GROUP BY pair
                            HAVING count(DISTINCT quantity) FILTER (WHERE is_even AND follows) >= 10 AND avg(is_even::int) >= 0.8))) THEN 2 ELSE 0 END) p (paired)
                 GROUP BY pair, customer
            )
            SELECT min(first), held || array_agg(DISTINCT tenant) INTO earliest, held
              FROM customers, unnest(tenants) tenant
             WHERE 2 * paired > events OR paired > single
               AND (copies >= 5 OR all_copies + cardinality(held) >= 5 AND 2 * all_copies > all_raw);

            INSERT INTO weir.two_ways AS t (meter, since, tables, tenants) -- the sample may have missed the beginning
            SELECT (suspect.m).meter, greatest(earliest - interval '1 day', suspect.answered_to), suspect.tables, held WHERE earliest IS NOT NULL
                ON CONFLICT (meter) DO UPDATE
               SET since = least(t.since, excluded.since), tables = CASE WHEN t.since IS NULL THEN excluded.tables ELSE t.tables END, tenants = held;
        END LOOP;
    END LOOP;
EXCEPTION WHEN lock_not_available THEN -- counting goes on while somebody has locked weir.outbox
    RETURN;
END
$function$;
