-- +goose Up

-- +goose StatementBegin
-- The meters whose events seem to be recorded in two ways, or did once: see weir.notice_two_ways(). While since is set,
-- the meter's windows are held, and weir.usage keeps its rows.
CREATE TABLE IF NOT EXISTS weir.two_ways (
    meter       text COLLATE "C" NOT NULL,
    since       timestamptz,                                                 -- the answer covers what was recorded from then on; NULL: nothing is asked
    tables      text[] NOT NULL DEFAULT '{}'::text[],                        -- followed for the meter when weir asked; the cure may be to remove one
    answered_to timestamptz NOT NULL DEFAULT '-infinity'::timestamptz,       -- what was recorded earlier is settled; infinity: the events are different

    CONSTRAINT two_ways_pkey PRIMARY KEY (meter)
);

-- The customer whom outbox rows would name for a tenant's usage at a moment.
CREATE OR REPLACE FUNCTION weir.customer_of(tenant text, m weir.meters, moment timestamp with time zone)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
AS $function$
BEGIN
    RETURN coalesce(CASE WHEN EXISTS (SELECT FROM weir.payers) THEN (weir.payer(tenant, m.exporter, m.meter, moment)).customer END,
                    (SELECT customer FROM weir.customers WHERE tenant_key = tenant COLLATE "C" AND exporter = m.exporter), tenant);
END
$function$;
REVOKE ALL ON ROUTINE weir.customer_of(text,weir.meters,timestamp with time zone) FROM PUBLIC;

-- Whether a row of weir.outbox is an event that the application has written for the provider's meter which m bills.
CREATE OR REPLACE FUNCTION weir.is_own_event(subject_kind text, subject_ref text, exporter text, mode text, payload jsonb, m weir.meters)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT subject_kind NOT IN ('window', 'window_copy', 'carry', 'adjustment') AND strpos(subject_ref, '~') = 0
   AND exporter = m.exporter AND mode = m.mode
   AND CASE WHEN m.payload ? 'feature' THEN payload ->> 'feature' = m.payload ->> 'feature'
            ELSE payload ->> 'meter' = coalesce(m.payload ->> 'meter', m.meter) END
   AND payload ->> 'value' ~ '^(?=.*[1-9])[0-9]{1,30}([.][0-9]{1,30})?$'
$function$;
REVOKE ALL ON ROUTINE weir.is_own_event(text,text,text,text,jsonb,weir.meters) FROM PUBLIC;

-- Compares the ways in which a meter's events were recorded from since on, up to the transaction upto. If sampled, it
-- reads only the latest few hundred events.
--
-- The ways are outbox rows, the triggers of some followed tables, and the application's own raw usage. Of two ways, the
-- later one in this list has the copies, since outbox rows leave at once. An event is returned once for each pair of
-- ways that it is in, and n tells raw rows apart.
--
--   - together: its transaction has recorded the same quantity for its customer in both ways.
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
    first_xact   constant xid8 := coalesce((SELECT min(p.lo) FROM weir.usage_partitions p WHERE (p.newest < since) IS NOT TRUE
                                               AND NOT EXISTS (SELECT FROM weir.usage_default)), '0');
BEGIN
    RETURN QUERY
    WITH raw AS MATERIALIZED (
        SELECT row_number() OVER () AS n, u.*, weir.customer_of(u.tenant_key, m, u.at) AS customer
          FROM (SELECT *
                  FROM (SELECT * FROM weir.usage WHERE xact BETWEEN first_xact AND upto
                         ORDER BY xact DESC LIMIT CASE WHEN sampled THEN 3000 END) latest
                 WHERE meter = m.meter AND value > 0 AND inserted_at >= since
                 LIMIT CASE WHEN sampled THEN 300 END) u
         WHERE NOT has_cutovers OR weir.bills(u.tenant_key, u.meter, u.at)
    ), customers AS (
        SELECT customer, CASE WHEN sampled THEN 5 * count(*) + 10 END AS most,
               min(min(inserted_at)) OVER () - interval '1 minute' AS first, max(max(inserted_at)) OVER () AS last
          FROM raw
         GROUP BY customer
    ), events AS MATERIALIZED (
        SELECT CASE WHEN split_part(key, ':', 1) = ANY (tables) THEN 2 ELSE 3 END AS way, n, tenant_key, value, at, dimensions, customer,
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
    ), by_transaction AS (
        SELECT *, count(*) FILTER (WHERE NOT is_copy) OVER w AS partners,
               (sum(quantity) FILTER (WHERE is_copy) OVER w = sum(quantity) FILTER (WHERE NOT is_copy) OVER w) IS TRUE AS together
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
REVOKE ALL ON ROUTINE weir.match_ways(weir.meters,text[],timestamp with time zone,xid8,boolean) FROM PUBLIC;

-- Takes some of the rows that a pass counts, and notes in weir.two_ways the sums and counts whose events seem to be
-- recorded in two ways. A repeat changes no peak or level.
--
-- That both ways are in use means nothing: during a rolling deployment each event takes one of them, and quantities
-- recur. So one of these must hold, in the words of weir.match_ways():
--
--   - An event is together. Of a transaction that is too large to read, a hundred events in each way stand for that.
--   - While both ways were in use, they have got each customer's quantities equally often, with few exceptions. For at
--     least ten different quantities, one way's event directly follows the other's.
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
BEGIN
    FOR suspect IN
        SELECT DISTINCT ON (r.meter) known.m, known.tables, known.answered_to, r.xact
          FROM (SELECT meter, tenant_key, max(at) AS at, max(xact) AS xact, array_agg(DISTINCT split_part(coalesce(key, ''), ':', 1)) AS origins
                  FROM json_to_recordset(counted) AS c (meter text COLLATE "C", tenant_key text COLLATE "C", key text, at timestamptz, xact numeric)
                 GROUP BY 1, 2
                 LIMIT 50) r,
               LATERAL (SELECT m, ARRAY(SELECT source::text FROM weir.followed_meters f WHERE f.meter = m.meter) AS tables,
                               coalesce(t.answered_to, '-infinity') AS answered_to, t.since
                          FROM weir.meters m
                          LEFT JOIN weir.two_ways t USING (meter)
                         WHERE m.meter = r.meter AND m.valid_from <= r.at
                         ORDER BY m.valid_from DESC
                         LIMIT 1) known,
               LATERAL (SELECT weir.customer_of(r.tenant_key, known.m, r.at) AS customer OFFSET 0) payer
         WHERE (known.m).aggregate IN ('sum', 'count') AND known.since IS NULL AND known.answered_to < 'infinity'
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
        WITH events AS MATERIALIZED (
            SELECT *, lag(quantity) OVER w = quantity AND lag(is_copy) OVER w <> is_copy AS follows
              FROM weir.match_ways(suspect.m, suspect.tables, suspect.answered_to, suspect.xact::text::xid8, sampled => true)
            WINDOW w AS (PARTITION BY pair, customer ORDER BY recorded_at)
        ), quantities AS (
            SELECT pair, quantity, bool_or(doubled) AND 2 * count(*) FILTER (WHERE is_copy) = count(*) AS is_even,
                   bool_or(follows) AS follows
              FROM events
             WHERE meanwhile
             GROUP BY pair, customer, quantity
        )
        SELECT min(recorded_at) INTO earliest
          FROM events
         WHERE is_copy
           AND (together
                OR partners >= 100 AND (SELECT count(*) FROM events WHERE is_copy AND partners >= 100) >= 100
                OR doubled AND pair = ANY (ARRAY(SELECT pair FROM quantities GROUP BY pair
                                                 HAVING count(DISTINCT quantity) FILTER (WHERE is_even AND follows) >= 10
                                                    AND avg(is_even::int) >= 0.8)));

        IF earliest IS NOT NULL THEN -- the sample may have missed the beginning
            INSERT INTO weir.two_ways (meter, since, tables)
            VALUES ((suspect.m).meter, greatest(earliest - interval '1 day', suspect.answered_to), suspect.tables)
                ON CONFLICT (meter) DO UPDATE SET since = excluded.since, tables = excluded.tables;
        END IF;
    END LOOP;
EXCEPTION WHEN lock_not_available THEN -- counting goes on while somebody has locked weir.outbox
    RETURN;
END
$function$;
REVOKE ALL ON ROUTINE weir.notice_two_ways(json) FROM PUBLIC;

-- Answers the question that weir.two_ways has for a meter, and has its held windows tried again. It returns the copies
-- that were recorded before a time, by tenant, or nothing if nothing is asked. A row without a tenant stands for none.
--
-- If the events are the same, each copy gets a correction. So a window drops what it holds of them, takes back what it
-- has sent, and still bills the events that took only one way. If there are later copies, the meter stays held.
CREATE OR REPLACE FUNCTION weir.settle_two_ways(meter_name text, same boolean, before timestamp with time zone)
 RETURNS TABLE(tenant text, events bigint, amount numeric)
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '10s'
AS $function$
DECLARE
    asked weir.two_ways;
BEGIN
    SELECT * INTO asked FROM weir.two_ways WHERE meter = meter_name AND since < before FOR UPDATE;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    RETURN QUERY
    WITH copies AS MATERIALIZED (
        SELECT DISTINCT ON (n) e.*
          FROM weir.match_ways((SELECT m FROM weir.meters m WHERE meter = meter_name AND aggregate IN ('sum', 'count')
                                 ORDER BY valid_from DESC LIMIT 1),
                               asked.tables, asked.since, pg_snapshot_xmax(pg_current_snapshot()), sampled => false) e
         WHERE doubled
    ), corrected AS (
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions)
        SELECT tenant_key, meter_name, -value, at, dimensions FROM copies WHERE same AND recorded_at < before
    ), answered AS (
        UPDATE weir.two_ways
           SET answered_to = CASE WHEN same THEN before ELSE 'infinity' END,
               since = CASE WHEN same AND EXISTS (SELECT FROM copies WHERE recorded_at >= before) THEN before END
         WHERE meter = meter_name
    ), sums AS (
        SELECT tenant_key, count(*) AS events, sum(quantity) AS amount FROM copies WHERE recorded_at < before GROUP BY 1
    )
    SELECT sums.* FROM (SELECT) one LEFT JOIN sums ON true;

    INSERT INTO weir.flushes (tenant_key, edge) VALUES ('', 'infinity');
END
$function$;
REVOKE ALL ON ROUTINE weir.settle_two_ways(text,boolean,timestamp with time zone) FROM PUBLIC;
-- +goose StatementEnd

-- A meter that has had two ways within a week keeps billing both. Only the latest rows are read.
-- +goose StatementBegin
WITH meters AS (
    SELECT DISTINCT ON (meter) * FROM weir.meters ORDER BY meter, valid_from DESC
), ways AS (
    SELECT meter
      FROM (SELECT meter, key, value, inserted_at FROM weir.usage ORDER BY xact DESC LIMIT 200000) latest
     WHERE value > 0 AND inserted_at > now() - interval '7 days'
     GROUP BY meter, split_part(coalesce(key, ''), ':', 1) IN (SELECT source FROM weir.followed_meters)
    HAVING count(*) >= 5
     UNION ALL
    SELECT m.meter
      FROM (SELECT exporter, mode, coalesce(payload ->> 'meter', payload ->> 'feature') AS event
              FROM (SELECT * FROM weir.outbox ORDER BY id DESC LIMIT 200000) latest
             WHERE subject_kind NOT IN ('window', 'window_copy', 'carry', 'adjustment') AND strpos(subject_ref, '~') = 0
               AND inserted_at > now() - interval '7 days'
             GROUP BY 1, 2, 3
            HAVING count(*) >= 5) o
      JOIN meters m ON (m.exporter, m.mode, coalesce(m.payload ->> 'feature', m.payload ->> 'meter', m.meter))
                     = (o.exporter COLLATE "C", o.mode, o.event COLLATE "C")
)
INSERT INTO weir.two_ways (meter, answered_to)
SELECT meter, 'infinity' FROM ways WHERE weir.bills('', meter, now()) GROUP BY meter HAVING count(*) > 1
    ON CONFLICT DO NOTHING;
-- +goose StatementEnd

-- +goose Down

-- +goose StatementBegin
DROP ROUTINE IF EXISTS weir.settle_two_ways(text,boolean,timestamp with time zone);

DROP ROUTINE IF EXISTS weir.notice_two_ways(json);

DROP ROUTINE IF EXISTS weir.match_ways(weir.meters,text[],timestamp with time zone,xid8,boolean);

DROP ROUTINE IF EXISTS weir.is_own_event(text,text,text,text,jsonb,weir.meters);

DROP ROUTINE IF EXISTS weir.customer_of(text,weir.meters,timestamp with time zone);

DROP TABLE IF EXISTS weir.two_ways;
-- +goose StatementEnd
