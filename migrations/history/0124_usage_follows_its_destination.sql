-- +goose NO TRANSACTION
-- +goose Up

-- +goose StatementBegin
-- All that relays have ever found about where a lane leads. It tells which lanes, accounts, features and meters of the
-- settings are names for the same meter of a provider: see weir.same_meter(). The facts are:
--
--   - type, account: the lane's type, and the account that gets its items.
--   - url, key: digests of its address and its credentials.
--   - feature NAME: the event to which that feature is sent.
--   - beside NAME: a meter of raw usage that the same settings send to that meter's event. Each is beside itself.
CREATE TABLE IF NOT EXISTS weir.lane_facts (
    exporter text COLLATE "C" NOT NULL,
    mode     text COLLATE "C" NOT NULL,
    account  text COLLATE "C" NOT NULL,                                      -- destination_account
    fact     text COLLATE "C" NOT NULL,
    value    text COLLATE "C" NOT NULL,

    CONSTRAINT lane_facts_pkey PRIMARY KEY (exporter, mode, account, fact, value)
);

ALTER TABLE weir.payers ADD COLUMN IF NOT EXISTS plain boolean;
-- +goose StatementEnd

DROP INDEX CONCURRENTLY IF EXISTS weir.payers_lane_idx;

CREATE INDEX CONCURRENTLY payers_lane_idx ON weir.payers (hashtext(exporter), noted_at) WHERE plain IS NULL;

-- +goose StatementBegin
-- Adds to weir.payers what a row of weir.customers says now, unless that is no news. It runs in the application's
-- transactions, so it changes no row that a relay writes. With billed, the usage is sent until subscriptions are read.
CREATE OR REPLACE FUNCTION weir.add_payer(said weir.customers, present boolean, billed boolean)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    latest weir.payers;
    gap    weir.payers; -- the time without a row, which the new row takes over
    noted  timestamptz;
    begins timestamptz;
    bare   boolean; -- as in weir.payers.plain
BEGIN
    IF NOT present OR said.customer IS NOT NULL AND num_nonnulls(said.paying, said.meters, said.mirrored) = 0 THEN
        bare := nullif(weir.is_plain(said.exporter), false);
    END IF;
    IF present THEN
        DELETE FROM weir.payers
         WHERE (tenant_key, exporter) = (said.tenant_key, said.exporter) AND NOT listed
           AND noted_at = (SELECT max(noted_at) FROM weir.payers
                            WHERE (tenant_key, exporter) = (said.tenant_key, said.exporter))
     RETURNING * INTO gap;
    END IF;
    SELECT * INTO latest
      FROM weir.payers
     WHERE (tenant_key, exporter) = (said.tenant_key, said.exporter)
     ORDER BY noted_at DESC
     LIMIT 1;
    IF (gap.noted_at < now()) IS NOT TRUE AND (latest.listed, latest.customer, latest.paying, latest.meters, latest.plain)
       IS NOT DISTINCT FROM (present, said.customer, said.paying, said.meters, bare) THEN
        RETURN;
    END IF;
    noted := greatest(clock_timestamp(), latest.noted_at + interval '1 microsecond');
    begins := date_trunc('second', noted);
    IF latest.customer IS NOT NULL AND latest.paying IS NOT FALSE THEN -- a payer's last second is owed
        begins := begins + interval '1 second';
    END IF;
    INSERT INTO weir.payers (tenant_key, exporter, noted_at, since, listed, customer, paying, meters, subscribed, plain)
    VALUES (said.tenant_key, said.exporter, noted,
            CASE WHEN latest.since IS NULL THEN '-infinity' ELSE coalesce(gap.since, greatest(begins, latest.since)) END,
            present, said.customer, said.paying, said.meters,
            CASE WHEN said.customer IS NULL OR NOT said.paying THEN NULL
                 WHEN billed THEN '{}'
                 WHEN latest.customer = said.customer AND gap.since IS NULL THEN latest.subscribed END,
            bare)
        ON CONFLICT DO NOTHING;
END
$function$;

-- What the earlier lines of a billing period bill for a last value. Each bills the latest item that reached it in time.
-- If that is in doubt, the higher level counts, so the period is never billed too much. A window stands for its items
-- if those are gone.
CREATE OR REPLACE FUNCTION weir.billed_level(tenants text[], meter_name text, target jsonb, moment timestamp with time zone)
 RETURNS numeric
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET enable_seqscan TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
DECLARE
    during tstzrange;
    closed timestamptz;
    billed numeric := 0;
    names  jsonb[]; -- those that the destination has had on a line
BEGIN
    FOR during, closed IN SELECT * FROM weir.earlier_lines(tenants, meter_name, target ->> 'customer', moment) LOOP
        names := ARRAY(
                 SELECT name
                   FROM (SELECT destination FROM weir.windows
                          WHERE tenant_key = ANY (tenants) AND meter = meter_name AND aggregate = 'last' AND revision > 0
                            AND from_at < upper(during) AND billed_at > coalesce(lower(during), '-infinity') - interval '1 hour'
                          UNION
                         SELECT target
                         OFFSET 0) d (name)
                  WHERE weir.same_meter(name, target));
        SELECT billed + greatest((max(possible))[2], (max(certain))[2], 0) INTO billed
          FROM (SELECT i.*
                  FROM unnest(names) name, weir.windows w, LATERAL (
                       SELECT max(item) AS possible,
                              max(item) FILTER (WHERE stamp < date_trunc('minute', upper(during))
                                                  AND coalesce(merged.accepted <= upper(during), accepted_at < upper(during))) AS certain
                         FROM (SELECT) one
                         LEFT JOIN (weir.window_items(w) sent JOIN weir.deliveries USING (id)) ON true
                         LEFT JOIN LATERAL ( -- Merged levels differ in their timestamps. These times are rounded up.
                              SELECT sent.at + m.attempt_delay * interval '1 second' AS attempted,
                                     sent.at + m.accept_delay * interval '1 second' AS accepted
                                FROM weir.merged_items k,
                                     unnest(k.seconds, k.attempt_delays, k.accept_delays) m (seconds, attempt_delay, accept_delay)
                               WHERE (k.id, k.inserted_at) = (sent.id, sent.made)
                                 AND sent.at + m.seconds * interval '1 second'
                                   = (SELECT (o.payload ->> 'timestamp')::timestamptz FROM weir.outbox o WHERE o.id = sent.id)
                              OFFSET 0) merged ON true,
                              coalesce(at, billed_at) stamp,
                              LATERAL (SELECT ARRAY[extract(epoch FROM stamp), coalesce(value, emitted)]) v (item)
                        WHERE stamp <@ during
                          AND (coalesce(merged.attempted - interval '0.999999 s', first_attempt_at, made) < closed) IS NOT FALSE) i
                 WHERE hashtext(meter || destination::text) = hashtext(meter_name || name::text) AND destination = name
                   AND aggregate || '' = 'last' AND revision > 0 AND from_at < upper(during)
                   AND billed_at < upper(during) + interval '1 hour' -- one that a late edge has torn has items on both sides
                   AND billed_at > coalesce(lower(during), '-infinity') - interval '1 hour' AND possible IS NOT NULL
                 ORDER BY billed_at DESC
                 LIMIT 5) latest; -- The series of an hour take turns to send.
    END LOOP;
    RETURN billed;
END
$function$;

-- Adds to weir.payers what no trigger has seen: the rows that are older than their lane's history, and changes by
-- TRUNCATE or logical replication. If it races with a change of a row, its next call corrects the result.
-- In a plain lane, it only continues the histories that have begun.
CREATE OR REPLACE FUNCTION weir.complete_payers(lane text)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET lock_timeout TO '2s'
AS $function$
DECLARE
    missed text;
    said   weir.customers;
    bare   boolean := weir.is_plain(lane) AND NOT EXISTS (
                      SELECT FROM weir.customers
                       WHERE exporter = lane AND (customer IS NULL OR num_nonnulls(paying, meters) > 0));
BEGIN
    IF bare AND NOT EXISTS (SELECT FROM weir.payers WHERE exporter = lane) THEN
        RETURN;
    END IF;
    FOR missed IN
        SELECT tenant_key
          FROM (SELECT tenant_key, customer, paying, meters FROM weir.customers WHERE exporter = lane
                 UNION ALL
                SELECT tenant_key, customer, paying, meters
                  FROM (SELECT DISTINCT ON (tenant_key) * FROM weir.payers WHERE exporter = lane
                         ORDER BY tenant_key DESC, noted_at DESC) y
                 WHERE listed) both_sides
         GROUP BY tenant_key, customer, paying, meters
        HAVING count(*) = 1
    LOOP
        CONTINUE WHEN bare AND NOT EXISTS (SELECT FROM weir.payers WHERE tenant_key = missed AND exporter = lane);
        SELECT * INTO said FROM weir.customers WHERE tenant_key = missed AND exporter = lane;
        said.tenant_key := missed;
        said.exporter := lane;
        PERFORM weir.add_payer(said, FOUND, NOT EXISTS (SELECT FROM weir.payers WHERE tenant_key = missed));
    END LOOP;
    IF NOT bare THEN
        UPDATE weir.payers SET plain = NULL WHERE exporter = lane AND plain;
    END IF;
END
$function$;

-- Whether no row of weir.customers has ever said more than a customer in a lane: see weir.payers.
CREATE OR REPLACE FUNCTION weir.is_plain(lane text)
 RETURNS boolean
 LANGUAGE sql
 STABLE
AS $function$
SELECT min(noted_at) IS NULL FROM weir.payers WHERE hashtext(exporter) = hashtext(lane) AND plain IS NULL
$function$;
REVOKE ALL ON ROUTINE weir.is_plain(text) FROM PUBLIC;

-- Keeps the history of weir.customers in weir.payers. In a plain lane, a tenant's begins when it leaves a customer.
CREATE OR REPLACE FUNCTION weir.note_payer()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    bare   weir.customers;
    own    boolean; -- the tenant has been its own customer
    plain  boolean; -- the lane is, and stays so
    unread boolean; -- in such a lane, relays run, and none reads subscriptions: usage must not wait for that
BEGIN
    IF TG_RELID <> 'weir.customers'::regclass THEN
        RAISE EXCEPTION 'weir.note_payer() belongs to weir.customers alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    bare.tenant_key := coalesce(OLD.tenant_key, NEW.tenant_key);
    bare.exporter := coalesce(OLD.exporter, NEW.exporter);
    plain := TG_OP = 'DELETE' OR NEW.customer IS NOT NULL AND num_nonnulls(NEW.paying, NEW.meters, NEW.mirrored) = 0;
    plain := plain AND weir.is_plain(coalesce(NEW.exporter, OLD.exporter));
    own := EXISTS (SELECT FROM weir.meters WHERE exporter = NEW.exporter AND NOT needs_customer)
       AND EXISTS (SELECT FROM weir.periods WHERE customer = NEW.tenant_key AND exporter = NEW.exporter AND item <> '');
    IF plain AND NOT EXISTS (SELECT FROM weir.payers WHERE (tenant_key, exporter) = (bare.tenant_key, bare.exporter))
       AND (TG_OP = 'INSERT' AND (NOT own OR NEW.customer = NEW.tenant_key)
            OR (OLD.tenant_key, OLD.exporter, OLD.customer) = (NEW.tenant_key, NEW.exporter, NEW.customer)) THEN
        RETURN NULL;
    END IF;
    IF TG_OP = 'INSERT' AND current_setting('transaction_isolation') = 'serializable' AND NOT own AND NOT plain THEN
        -- Sign-ups that read the history would fail each other. This row takes over a time without one all the same.
        INSERT INTO weir.payers (tenant_key, exporter, noted_at, since, listed, customer, paying, meters)
        VALUES (NEW.tenant_key, NEW.exporter, clock_timestamp(), '-infinity', true, NEW.customer, NEW.paying, NEW.meters)
            ON CONFLICT DO NOTHING;
        RETURN NULL;
    END IF;
    unread := plain AND EXISTS (SELECT FROM weir.meters)
          AND NOT EXISTS (SELECT FROM weir.audits WHERE kind = 'periods/' || bare.exporter);
    IF TG_OP <> 'INSERT' THEN
        PERFORM weir.add_payer(OLD, true, unread OR NOT plain); -- the row may be older than the history
        IF (OLD.tenant_key, OLD.exporter) IS DISTINCT FROM (NEW.tenant_key, NEW.exporter) THEN
            PERFORM weir.add_payer(bare, false, false);
        END IF;
    ELSIF own
      AND NOT EXISTS (SELECT FROM weir.payers -- deleted and inserted again
                       WHERE (tenant_key, exporter) = (NEW.tenant_key, NEW.exporter) AND noted_at >= now()) THEN
        bare.customer := NEW.tenant_key;
        PERFORM weir.add_payer(bare, true, unread OR NOT plain);
    END IF;
    IF TG_OP <> 'DELETE' THEN
        PERFORM weir.add_payer(NEW, true, unread);
    END IF;
    RETURN NULL;
END
$function$;

-- Who pays for a tenant's usage of a meter at a moment, by all that is known now. This is its only definition.
--
--   - vouched: the application says that the usage is owed.
--   - paying: a subscription of the customer has the meter then, or weir can't read subscriptions.
--   - free: nobody pays.
--   - pending: the next reading of the subscriptions decides.
--   - unknown: the tenant's row had been deleted.
--   - NULL: weir.payers has nothing on the tenant, or in a plain lane, its row had been deleted.
--
-- A customer that had a subscription at the moment keeps the usage, whoever gets the tenant later. One that had none was
-- a mistake, or was stored for too long, so the next one may owe it.
CREATE OR REPLACE FUNCTION weir.payer(tenant text, lane text, meter_name text, moment timestamp with time zone, OUT standing text, OUT customer text)
 RETURNS record
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET enable_seqscan TO 'off'
AS $function$
DECLARE
    slack CONSTANT interval := '1 day'; -- how far the application may be ahead of a subscription, or behind it
    term  record;
    paid  boolean := false;             -- in a term before the moment
    given timestamptz;                  -- when the application made a payer's usage free
    idle  boolean := false;             -- the tenant paid for no meter at the moment
    owner text;                         -- its customer at the moment, if that had a subscription for any meter
BEGIN
    FOR term IN
        SELECT y.*, lead(y.since, 1, 'infinity') OVER (ORDER BY y.noted_at) AS until,
               y.paying IS FALSE OR y.meters IS NOT NULL AND array_position(y.meters, meter_name) IS NULL AS waived,
               (y.subscribed ->> meter_name)::tstzmultirange AS spans
          FROM weir.payers y
         WHERE y.tenant_key = tenant AND y.exporter = lane
         ORDER BY y.noted_at
    LOOP
        IF term.until > moment AND term.until < 'infinity' AND standing IS NULL
           AND EXISTS (SELECT FROM jsonb_each_text(term.subscribed) WHERE value::tstzmultirange @> moment) THEN
            owner := term.customer;
        END IF;
        IF term.plain AND term.until > moment THEN
            CONTINUE WHEN term.until < 'infinity' AND term.spans IS NOT NULL AND owner IS NULL;
            standing := CASE WHEN term.customer IS NULL THEN NULL
                             WHEN term.until < 'infinity' AND term.subscribed IS NULL THEN 'pending'
                             ELSE 'paying' END;
            customer := term.customer;
            RETURN;
        END IF;
        IF idle AND term.paying AND NOT term.spans && tstzrange(moment, greatest(moment, term.noted_at + slack)) THEN
            -- The subscription lacks the price, so its other meters tell when it began.
            term.spans := (SELECT range_agg(value::tstzmultirange) FROM jsonb_each_text(term.subscribed));
        END IF;
        IF term.until <= moment THEN
            paid := paid OR term.customer IS NOT NULL AND NOT term.waived;
        ELSIF term.customer IS NULL OR term.waived THEN
            CONTINUE WHEN standing IS NOT NULL;
            standing := CASE WHEN term.listed THEN 'free' ELSE 'unknown' END;
            idle := term.customer IS NULL OR term.paying IS FALSE;
            given := CASE WHEN paid AND term.waived THEN term.since END;
        ELSIF term.spans @> moment THEN -- Also a later term: a payer owes from the subscription's start on.
            CONTINUE WHEN owner <> term.customer;
            CONTINUE WHEN given IS NOT NULL AND term.spans @> tstzrange(given - interval '2 seconds', moment);
            standing := CASE WHEN term.paying THEN 'vouched' ELSE 'paying' END;
            customer := term.customer;
            RETURN;
        ELSIF standing IS NULL THEN
            standing := CASE
                WHEN term.subscribed IS NULL AND (term.paying IS NULL OR moment < date_trunc('second', term.noted_at))
                THEN 'pending'
                WHEN term.paying IS NULL THEN CASE WHEN term.spans IS NULL THEN 'paying' ELSE 'free' END
                WHEN term.spans && tstzrange(moment, greatest(moment, term.noted_at + slack)) THEN 'free'
                WHEN term.spans && tstzrange(least(moment, term.until - slack), moment) THEN 'free'
                ELSE 'vouched' END;
            customer := CASE WHEN standing <> 'free' THEN term.customer END;
        END IF;
    END LOOP;
END
$function$;

-- A tenant's total of a meter between two edges, over all series. This is its only definition. With uncounted, it includes
-- the rows that no pass has counted. latest is the time of the latest usage in it, and NULL if there is none. additive says
-- whether the totals of several databases add up. All are NULL for an unknown meter.
--
-- A window that an edge divides counts where its usage began. One that has moved to another database counts there.
CREATE OR REPLACE FUNCTION weir.period_total(tenant text, meter_name text, begins timestamp with time zone, ends timestamp with time zone, uncounted boolean, OUT total numeric, OUT latest timestamp with time zone, OUT additive boolean)
 RETURNS record
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET enable_sort TO 'on'
 SET jit TO 'off'
 SET max_parallel_workers_per_gather TO '0'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
#variable_conflict use_column
DECLARE
    kind    text;
    spans   tstzmultirange; -- when the meter has that aggregate
    listed  text[];         -- its dimensions as the period begins
    loose   jsonb;          -- the usage that is in no window
    part    numeric;
    newest  timestamptz;
    reached timestamptz;
    planned weir.planned_meters; -- its settings while no relay has stored any
BEGIN
    IF uncounted AND NOT EXISTS (SELECT FROM weir.meters WHERE meter = meter_name)
       AND has_table_privilege('weir.planned_meters', 'SELECT') THEN
        SELECT * INTO planned FROM weir.planned_meters WHERE meter = meter_name;
        IF NOT EXISTS (SELECT FROM weir.planned_meters UNION ALL SELECT FROM weir.meters) THEN
            RAISE WARNING 'weir knows no meters yet, so it takes % for a sum', to_json(left(meter_name, 100))
                USING HINT = 'Run weir migrate up with your configuration, or start a relay.';
            planned.aggregate := 'sum';
        END IF;
    END IF;
    -- Each aggregate counts the usage of its own time.
    FOR kind, spans, listed IN
        SELECT aggregate, range_agg(span), (array_agg(dimensions::text ORDER BY valid_from) FILTER (WHERE span && tstzrange(begins, ends)))[1]::text[]
          FROM (SELECT *, tstzrange(valid_from, lead(valid_from) OVER (ORDER BY valid_from)) AS span FROM weir.meters WHERE meter = meter_name) m
         GROUP BY aggregate
        HAVING bool_or(span && tstzrange(begins, ends))
         UNION ALL
        SELECT planned.aggregate, '{(,)}', planned.dimensions WHERE planned.aggregate IS NOT NULL
    LOOP
        spans := spans * tstzmultirange(tstzrange(CASE WHEN kind NOT IN ('last', 'time_weighted') THEN begins END, ends));
        SELECT coalesce(jsonb_agg(t), '[]') INTO loose
          FROM weir.cursors c, LATERAL (
               SELECT from_at AS at, last_at, dimensions::jsonb, key, value, count, max, last
                 FROM weir.strays t
                WHERE (t.source, t.meter, t.tenant_key) = (c.source, meter_name, tenant) AND t.from_at <@ spans
               OFFSET 0) t;
        IF uncounted THEN
            loose := loose || weir.uncounted_usage(tenant, meter_name, range_merge(spans), kind);
        END IF;
        IF kind IN ('sum', 'count') OR kind = 'time_weighted' AND ends < now() - interval '840 hours' THEN -- retention thins out old levels
            WITH RECURSIVE sources (source) AS ( -- the index begins with them
                SELECT min(source) FROM weir.windows
                 UNION ALL
                SELECT (SELECT min(w.source) FROM weir.windows w WHERE w.source > s.source) FROM sources s WHERE s.source IS NOT NULL
            )
            SELECT sum(total), max(last_at) INTO part, newest
              FROM (SELECT w.* FROM sources s, LATERAL (
                           SELECT sum(total) AS total, max(CASE WHEN last_at < ends THEN last_at ELSE coalesce(first_at, from_at) END) AS last_at
                             FROM weir.windows w
                            WHERE (w.source, w.tenant_key, w.meter) = (s.source, tenant, meter_name) AND w.from_at > begins - interval '1 hour' AND w.from_at < ends
                              AND w.aggregate = kind AND coalesce(w.first_at, w.from_at) >= begins AND coalesce(w.first_at, w.from_at) < ends) w
                     UNION ALL
                    SELECT CASE kind WHEN 'sum' THEN value WHEN 'count' THEN count END, last_at
                      FROM jsonb_to_recordset(loose) AS l (at timestamptz, last_at timestamptz, value numeric, count numeric)
                     WHERE at <@ spans) u;
        ELSIF kind IN ('max', 'unique') THEN
            WITH own AS MATERIALIZED (
                SELECT source, from_at, dimensions, total, CASE WHEN last_at < ends THEN last_at ELSE coalesce(first_at, from_at) END AS last_at,
                       row_number() OVER (PARTITION BY dimensions ORDER BY total DESC) = 1 AS largest
                  FROM weir.windows w
                 WHERE (w.tenant_key, w.meter) = (tenant, meter_name) AND w.aggregate IN ('max', 'unique') AND w.aggregate = kind
                   AND coalesce(w.first_at, w.from_at) >= begins AND coalesce(w.first_at, w.from_at) < ends AND w.carried IS DISTINCT FROM w.rows
            ), pieces AS MATERIALIZED (
                SELECT s.dimensions COLLATE "C" AS dimensions, l.key COLLATE "C" AS key, l.max, l.last_at
                  FROM jsonb_to_recordset(loose) AS l (at timestamptz, last_at timestamptz, dimensions jsonb, key text, max numeric), weir.series(l.dimensions, listed) s
                 WHERE l.at <@ spans
            ), further AS ( -- the keys that may be missing from their series' largest window
                SELECT o.dimensions, k.key
                  FROM own o, LATERAL (
                       SELECT key FROM weir.seen k
                        WHERE (k.source, k.tenant_key, k.meter, k.from_at, k.dimensions) = (o.source, tenant, meter_name, o.from_at, o.dimensions)
                       OFFSET 0) k
                 WHERE NOT o.largest
                 UNION
                SELECT dimensions, key FROM pieces WHERE key <> ''
            )
            SELECT CASE kind
                   WHEN 'max' THEN (SELECT sum(total) FROM (SELECT max(total) AS total FROM (SELECT dimensions, total FROM own UNION ALL SELECT dimensions, max FROM pieces) u GROUP BY dimensions) s)
                   ELSE (SELECT coalesce(sum(total), 0) FROM own WHERE largest)
                      + (SELECT count(*)
                           FROM further f
                           LEFT JOIN own o ON o.largest AND o.dimensions = f.dimensions
                          WHERE (SELECT true FROM weir.seen k
                                  WHERE (k.source, k.tenant_key, k.meter, k.from_at, k.dimensions, k.key) = (o.source, tenant, meter_name, o.from_at, o.dimensions, f.key)) IS NULL) END,
                   greatest((SELECT max(last_at) FROM own), (SELECT max(last_at) FROM pieces))
              INTO part, newest;
        ELSIF kind = 'last' THEN -- a series keeps its level from earlier periods
            WITH levels AS MATERIALIZED (
                SELECT DISTINCT ON (dimensions) *
                  FROM (SELECT dimensions, total, last_at, names, carried IS DISTINCT FROM rows AS here, -1 AS recorded
                          FROM (SELECT (l.latest).* FROM weir.last_levels(tenant, meter_name, ends, ends) l) w
                         WHERE total IS NOT NULL
                         UNION ALL
                        SELECT s.dimensions, l.last, l.last_at, m.dimensions, true, coalesce(l.recorded, 0)
                          FROM jsonb_to_recordset(loose)
                            AS l (at timestamptz, last_at timestamptz, dimensions jsonb, last numeric, recorded numeric),
                               LATERAL ((SELECT dimensions FROM weir.meters WHERE meter = meter_name AND valid_from <= l.at ORDER BY valid_from DESC LIMIT 1)
                                         UNION ALL
                                        SELECT planned.dimensions WHERE planned.aggregate IS NOT NULL) m,
                               weir.series(l.dimensions, m.dimensions) s
                         WHERE l.at <@ spans) u
                 ORDER BY dimensions, last_at DESC, recorded DESC
            )
            SELECT sum(total), max(last_at) INTO part, newest
              FROM levels -- another list of dimensions ends all series
             WHERE here AND (names = (SELECT names FROM levels ORDER BY last_at DESC LIMIT 1)) IS NOT FALSE;
        ELSIF EXISTS (SELECT FROM weir.tenants WHERE tenant_key = tenant AND state = 'moved') THEN -- its levels have gone along
            SELECT 0, greatest(max(last_at), (SELECT max(last_at) FROM jsonb_to_recordset(loose) AS l (last_at timestamptz))) INTO part, newest
              FROM weir.windows w
             WHERE (w.tenant_key, w.meter) = (tenant, meter_name) AND w.aggregate = 'time_weighted' AND w.held = 'tenant_moved' AND w.from_at < ends;
        ELSE -- Level × time, up to now. A period's last two minutes are billed ahead.
            reached := CASE WHEN ends <= now() + interval '2 minutes' THEN ends ELSE now() END;
            WITH settings AS MATERIALIZED (
                SELECT valid_from, valid_to, era, names, seconds FROM weir.weighted_meters WHERE meter = meter_name
                 UNION ALL
                SELECT '-infinity', 'infinity', '-infinity', planned.dimensions, extract(epoch FROM planned.unit)
                 WHERE planned.aggregate IS NOT NULL
            ), pieces AS MATERIALIZED (
                SELECT d.dimensions COLLATE "C" AS dimensions, coalesce(l.key, '') COLLATE "C" AS key, l.last_at AS at, l.last AS level, s.names
                  FROM jsonb_to_recordset(loose) AS l (last_at timestamptz, dimensions jsonb, key text, last numeric)
                  JOIN settings s ON l.last_at >= s.valid_from AND l.last_at < s.valid_to, weir.series(l.dimensions, s.names) d
            ), series AS ( -- The running sums of weir.levels hold before fresh.
                SELECT dimensions, min(at) AS fresh
                  FROM (SELECT dimensions, stale_from AS at FROM weir.accruals WHERE (tenant_key, meter) = (tenant, meter_name) UNION ALL SELECT dimensions, at FROM pieces) u
                 GROUP BY 1
            ), areas AS ( -- from the start of time to either end
                SELECT e.dimensions, m.sign * (coalesce(b.area, 0) + coalesce(c.area, 0)) / s.seconds AS area
                  FROM series e
                  JOIN settings s ON greatest(begins, s.valid_from) < least(reached, s.valid_to)
                 CROSS JOIN LATERAL (VALUES (-1::numeric(21, 20), greatest(begins, s.valid_from)), (1, least(reached, s.valid_to))) m (sign, at)
                  LEFT JOIN LATERAL (
                       SELECT l.total * extract(epoch FROM m.at) - l.moment AS area
                         FROM weir.levels l
                        WHERE (l.tenant_key, l.meter, l.dimensions) = (tenant, meter_name, e.dimensions) AND l.at >= s.era AND l.at < least(e.fresh, m.at)
                        ORDER BY l.at DESC
                        LIMIT 1) b ON true
                 CROSS JOIN LATERAL (
                       SELECT sum((c.level - coalesce(c.previous,
                                  (SELECT CASE WHEN o.names = s.names THEN o.level END
                                     FROM weir.levels o -- compared as a row, so that only the primary key fits
                                    WHERE (o.tenant_key, o.meter, o.dimensions) = (tenant, meter_name, e.dimensions)
                                      AND o.key BETWEEN c.key AND c.key AND (o.key, o.at) < (c.key, c.at) AND (o.key, o.at) >= (c.key, s.era)
                                    ORDER BY o.key DESC, o.at DESC
                                    LIMIT 1), 0)) * (extract(epoch FROM m.at) - extract(epoch FROM c.at))) AS area
                         FROM (SELECT key, at, min(level) AS level, lag(min(level)) OVER (PARTITION BY key ORDER BY at) AS previous
                                 FROM (SELECT key, at, CASE WHEN names = s.names THEN level ELSE 0 END AS level
                                         FROM weir.levels l
                                        WHERE (l.tenant_key, l.meter, l.dimensions) = (tenant, meter_name, e.dimensions) AND l.at >= greatest(e.fresh, s.era) AND l.at < m.at
                                        UNION ALL
                                       SELECT key, at, level FROM pieces p WHERE p.dimensions = e.dimensions AND p.at >= s.era AND p.at < m.at) u
                                WHERE e.fresh < m.at
                                GROUP BY key, at) c) c
            )
            SELECT sum(area), CASE WHEN sum(area) <> 0 THEN CASE WHEN reached < ends THEN reached ELSE begins + (ends - begins) / 2 END END INTO part, newest
              FROM (SELECT round(sum(area), 9) AS area FROM areas GROUP BY dimensions) a;
        END IF;
        total := trim_scale(coalesce(total, 0) + coalesce(part, 0));
        latest := greatest(latest, newest);
        additive := additive IS NOT FALSE AND kind IN ('sum', 'count');
    END LOOP;
END
$function$;

-- Whether two destinations, as in weir.address(), lead to one account of a provider in one mode. They do unless
-- something shows otherwise, since that doubt may only lower a bill. An account may be reached at several addresses.
CREATE OR REPLACE FUNCTION weir.same_account(one jsonb, other jsonb)
 RETURNS boolean
 LANGUAGE sql
 STABLE
AS $function$
WITH facts AS (
    SELECT side.n, known.*
      FROM (VALUES (1, one), (2, other)) side (n, address), LATERAL (
           SELECT f.fact, f.value
             FROM weir.lane_facts f
            WHERE (f.exporter, f.mode, f.account) = (address ->> 'lane', address ->> 'mode', address ->> 'account')
            UNION ALL
           SELECT 'account', address ->> 'account' WHERE address ->> 'account' <> '') known
), compared AS ( -- NULL: it isn't known of both
    SELECT jsonb_object_agg(fact, first && second) AS agrees
      FROM (SELECT fact, array_agg(value) FILTER (WHERE n = 1), array_agg(value) FILTER (WHERE n = 2)
              FROM facts
             GROUP BY fact) sides (fact, first, second)
)
SELECT (one ? 'lane' AND other ? 'lane' AND one ->> 'mode' = other ->> 'mode') IS TRUE
   AND coalesce(agrees ->> 'type', 'true')::boolean
   AND coalesce(agrees ->> 'account', agrees ->> 'url', 'true')::boolean
  FROM compared
$function$;
REVOKE ALL ON ROUTINE weir.same_account(jsonb,jsonb) FROM PUBLIC;

-- Whether two destinations, as in weir.address(), are the same customer's usage of the same meter at a provider, whatever
-- the settings call the way there. This is its only definition.
CREATE OR REPLACE FUNCTION weir.same_meter(one jsonb, other jsonb)
 RETURNS boolean
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
BEGIN
    IF one IS NOT DISTINCT FROM other THEN
        RETURN true;
    ELSIF (one ->> 'customer' = other ->> 'customer') IS NOT TRUE OR NOT weir.same_account(one, other) THEN
        RETURN false;
    END IF;
    RETURN (one ->> 'feature' = other ->> 'feature') IS TRUE OR EXISTS (
           SELECT FROM (VALUES (1, one), (2, other)) side (n, address), LATERAL (
                  SELECT address ->> 'meter' WHERE address ? 'meter'
                   UNION ALL
                  SELECT f.value
                    FROM weir.lane_facts f
                   WHERE (f.exporter, f.fact) = (address ->> 'lane', 'feature ' || (address ->> 'feature'))) sent_to (event)
            GROUP BY event
           HAVING count(DISTINCT n) = 2);
END
$function$;
REVOKE ALL ON ROUTINE weir.same_meter(jsonb,jsonb) FROM PUBLIC;

-- For each total of a tenant's meter that is dated at a time, and stands for the day that begins at another: when the
-- tenant's customer became a subscriber within that day, or NULL. With usage at other times, it is no day's total.
CREATE OR REPLACE FUNCTION weir.subscribed_within(tenants text[], meters text[], dated timestamp with time zone[], days timestamp with time zone[])
 RETURNS timestamp with time zone[]
 LANGUAGE sql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
SELECT array_agg((
       SELECT began
         FROM (SELECT exporter FROM weir.meters m WHERE m.meter = g.meter ORDER BY valid_from DESC LIMIT 1) m, LATERAL (
              SELECT min(least(p.begins, p.added)) AS began
                FROM weir.periods p
               WHERE p.customer = coalesce((SELECT c.customer COLLATE "C" FROM weir.customers c
                                             WHERE (c.tenant_key, c.exporter) = (g.tenant, m.exporter)), g.tenant)
                 AND p.exporter = m.exporter AND p.item <> '' AND p.ends > g.day) s
        WHERE began > g.day AND began < g.day + interval '24 hours'
          AND NOT EXISTS (SELECT FROM weir.windows w
                           WHERE (w.source, w.tenant_key, w.meter) = ('usage', g.tenant, g.meter)
                             AND w.from_at >= g.day AND w.from_at < g.day + interval '24 hours' AND w.last_at <> g.at))
       ORDER BY g.n)
  FROM unnest(tenants, meters, dated, days) WITH ORDINALITY g (tenant, meter, at, day, n)
$function$;
REVOKE ALL ON ROUTINE weir.subscribed_within(text[],text[],timestamp with time zone[],timestamp with time zone[]) FROM PUBLIC;

-- The levels that add up to a destination's last value, as weir.last_levels() has them. A tenant counts if its latest
-- window is in the period and goes there, and it hasn't left since. So does the given one, if its usage reaches the moment.
CREATE OR REPLACE FUNCTION weir.tenant_levels(tenant text, meter_name text, target jsonb, moment timestamp with time zone, bound timestamp with time zone)
 RETURNS TABLE(level numeric, latest weir.windows)
 LANGUAGE sql
 STABLE ROWS 1
AS $function$
SELECT level, w
  FROM (SELECT tenant_key
          FROM (SELECT tenant_key, customer FROM weir.customers UNION ALL SELECT tenant_key, customer FROM weir.payers) c
         WHERE hashtext(customer) = hashtext(target ->> 'customer')
         UNION
        SELECT unnest(ARRAY[tenant, target ->> 'customer'])) t (name),
       LATERAL (SELECT sum(level) AS level, (array_agg(latest) FILTER (WHERE newest))[1] AS w
                  FROM weir.last_levels(name, meter_name, moment, bound)
                HAVING count(level) > 0
                OFFSET 0) l
 WHERE name = tenant AND (w).last_at >= moment AND (w).free IS NULL AND ((w).destination = target) IS NOT FALSE
    OR (w).last_at >= (SELECT begins FROM weir.period(name, meter_name, moment))
   AND (SELECT address = target OR weir.same_meter(address, target) FROM weir.address(w))
   AND NOT EXISTS (SELECT FROM weir.payer(name, target ->> 'lane', meter_name, greatest(moment, (w).last_at))
                    WHERE standing = 'free' OR customer <> target ->> 'customer')
   AND NOT EXISTS (SELECT FROM weir.tenants WHERE tenant_key = name AND state = 'moved' OFFSET 0)
$function$;
-- +goose StatementEnd

-- +goose Down

-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.tenant_levels(tenant text, meter_name text, target jsonb, moment timestamp with time zone, bound timestamp with time zone)
 RETURNS TABLE(level numeric, latest weir.windows)
 LANGUAGE sql
 STABLE ROWS 1
AS $function$
SELECT level, w
  FROM (SELECT tenant_key
          FROM (SELECT tenant_key, customer FROM weir.customers UNION ALL SELECT tenant_key, customer FROM weir.payers) c
         WHERE hashtext(customer) = hashtext(target ->> 'customer')
         UNION
        SELECT unnest(ARRAY[tenant, target ->> 'customer'])) t (name),
       LATERAL (SELECT sum(level) AS level, (array_agg(latest) FILTER (WHERE newest))[1] AS w
                  FROM weir.last_levels(name, meter_name, moment, bound)
                HAVING count(level) > 0
                OFFSET 0) l
 WHERE name = tenant AND (w).last_at >= moment AND (w).free IS NULL AND ((w).destination = target) IS NOT FALSE
    OR (w).last_at >= (SELECT begins FROM weir.period(name, meter_name, moment))
   AND (SELECT address FROM weir.address(w)) = target
   AND NOT EXISTS (SELECT FROM weir.payer(name, target ->> 'lane', meter_name, greatest(moment, (w).last_at))
                    WHERE standing = 'free' OR customer <> target ->> 'customer')
   AND NOT EXISTS (SELECT FROM weir.tenants WHERE tenant_key = name AND state = 'moved' OFFSET 0)
$function$;

DROP ROUTINE IF EXISTS weir.subscribed_within(text[],text[],timestamp with time zone[],timestamp with time zone[]);

DROP ROUTINE IF EXISTS weir.same_meter(jsonb,jsonb);

DROP ROUTINE IF EXISTS weir.same_account(jsonb,jsonb);

CREATE OR REPLACE FUNCTION weir.period_total(tenant text, meter_name text, begins timestamp with time zone, ends timestamp with time zone, uncounted boolean, OUT total numeric, OUT latest timestamp with time zone, OUT additive boolean)
 RETURNS record
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET enable_sort TO 'on'
 SET jit TO 'off'
 SET max_parallel_workers_per_gather TO '0'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
#variable_conflict use_column
DECLARE
    kind    text;
    spans   tstzmultirange; -- when the meter has that aggregate
    listed  text[];         -- its dimensions as the period begins
    loose   jsonb;          -- the usage that is in no window
    part    numeric;
    newest  timestamptz;
    reached timestamptz;
    planned weir.planned_meters; -- its settings while no relay has stored any
BEGIN
    IF uncounted AND NOT EXISTS (SELECT FROM weir.meters WHERE meter = meter_name)
       AND has_table_privilege('weir.planned_meters', 'SELECT') THEN
        SELECT * INTO planned FROM weir.planned_meters WHERE meter = meter_name;
        IF NOT EXISTS (SELECT FROM weir.planned_meters UNION ALL SELECT FROM weir.meters) THEN
            RAISE WARNING 'weir knows no meters yet, so it takes % for a sum', to_json(left(meter_name, 100))
                USING HINT = 'Run weir migrate up with your configuration, or start a relay.';
            planned.aggregate := 'sum';
        END IF;
    END IF;
    -- A new aggregate is billed on top of the old one.
    FOR kind, spans, listed IN
        SELECT aggregate, range_agg(span), (array_agg(dimensions::text ORDER BY valid_from) FILTER (WHERE span && tstzrange(begins, ends)))[1]::text[]
          FROM (SELECT *, tstzrange(valid_from, lead(valid_from) OVER (ORDER BY valid_from)) AS span FROM weir.meters WHERE meter = meter_name) m
         GROUP BY aggregate
        HAVING bool_or(span && tstzrange(begins, ends))
         UNION ALL
        SELECT planned.aggregate, '{(,)}', planned.dimensions WHERE planned.aggregate IS NOT NULL
    LOOP
        spans := spans * tstzmultirange(tstzrange(CASE WHEN kind NOT IN ('last', 'time_weighted') THEN begins END, ends));
        SELECT coalesce(jsonb_agg(t), '[]') INTO loose
          FROM weir.cursors c, LATERAL (
               SELECT from_at AS at, last_at, dimensions::jsonb, key, value, count, max, last
                 FROM weir.strays t
                WHERE (t.source, t.meter, t.tenant_key) = (c.source, meter_name, tenant) AND t.from_at <@ spans
               OFFSET 0) t;
        IF uncounted THEN
            loose := loose || weir.uncounted_usage(tenant, meter_name, range_merge(spans), kind);
        END IF;
        IF kind IN ('sum', 'count') OR kind = 'time_weighted' AND ends < now() - interval '840 hours' THEN -- retention thins out old levels
            WITH RECURSIVE sources (source) AS ( -- the index begins with them
                SELECT min(source) FROM weir.windows
                 UNION ALL
                SELECT (SELECT min(w.source) FROM weir.windows w WHERE w.source > s.source) FROM sources s WHERE s.source IS NOT NULL
            )
            SELECT sum(total), max(last_at) INTO part, newest
              FROM (SELECT w.* FROM sources s, LATERAL (
                           SELECT sum(total) AS total, max(CASE WHEN last_at < ends THEN last_at ELSE coalesce(first_at, from_at) END) AS last_at
                             FROM weir.windows w
                            WHERE (w.source, w.tenant_key, w.meter) = (s.source, tenant, meter_name) AND w.from_at > begins - interval '1 hour' AND w.from_at < ends
                              AND w.aggregate = kind AND coalesce(w.first_at, w.from_at) >= begins AND coalesce(w.first_at, w.from_at) < ends) w
                     UNION ALL
                    SELECT CASE kind WHEN 'sum' THEN value WHEN 'count' THEN count END, last_at
                      FROM jsonb_to_recordset(loose) AS l (at timestamptz, last_at timestamptz, value numeric, count numeric)
                     WHERE at <@ spans) u;
        ELSIF kind IN ('max', 'unique') THEN
            WITH own AS MATERIALIZED (
                SELECT source, from_at, dimensions, total, CASE WHEN last_at < ends THEN last_at ELSE coalesce(first_at, from_at) END AS last_at,
                       row_number() OVER (PARTITION BY dimensions ORDER BY total DESC) = 1 AS largest
                  FROM weir.windows w
                 WHERE (w.tenant_key, w.meter) = (tenant, meter_name) AND w.aggregate IN ('max', 'unique') AND w.aggregate = kind
                   AND coalesce(w.first_at, w.from_at) >= begins AND coalesce(w.first_at, w.from_at) < ends AND w.carried IS DISTINCT FROM w.rows
            ), pieces AS MATERIALIZED (
                SELECT s.dimensions COLLATE "C" AS dimensions, l.key COLLATE "C" AS key, l.max, l.last_at
                  FROM jsonb_to_recordset(loose) AS l (at timestamptz, last_at timestamptz, dimensions jsonb, key text, max numeric), weir.series(l.dimensions, listed) s
                 WHERE l.at <@ spans
            ), further AS ( -- the keys that may be missing from their series' largest window
                SELECT o.dimensions, k.key
                  FROM own o, LATERAL (
                       SELECT key FROM weir.seen k
                        WHERE (k.source, k.tenant_key, k.meter, k.from_at, k.dimensions) = (o.source, tenant, meter_name, o.from_at, o.dimensions)
                       OFFSET 0) k
                 WHERE NOT o.largest
                 UNION
                SELECT dimensions, key FROM pieces WHERE key <> ''
            )
            SELECT CASE kind
                   WHEN 'max' THEN (SELECT sum(total) FROM (SELECT max(total) AS total FROM (SELECT dimensions, total FROM own UNION ALL SELECT dimensions, max FROM pieces) u GROUP BY dimensions) s)
                   ELSE (SELECT coalesce(sum(total), 0) FROM own WHERE largest)
                      + (SELECT count(*)
                           FROM further f
                           LEFT JOIN own o ON o.largest AND o.dimensions = f.dimensions
                          WHERE (SELECT true FROM weir.seen k
                                  WHERE (k.source, k.tenant_key, k.meter, k.from_at, k.dimensions, k.key) = (o.source, tenant, meter_name, o.from_at, o.dimensions, f.key)) IS NULL) END,
                   greatest((SELECT max(last_at) FROM own), (SELECT max(last_at) FROM pieces))
              INTO part, newest;
        ELSIF kind = 'last' THEN -- a series keeps its level from earlier periods
            WITH levels AS MATERIALIZED (
                SELECT DISTINCT ON (dimensions) *
                  FROM (SELECT dimensions, total, last_at, names, carried IS DISTINCT FROM rows AS here, -1 AS recorded
                          FROM (SELECT (l.latest).* FROM weir.last_levels(tenant, meter_name, ends, ends) l) w
                         WHERE total IS NOT NULL
                         UNION ALL
                        SELECT s.dimensions, l.last, l.last_at, m.dimensions, true, coalesce(l.recorded, 0)
                          FROM jsonb_to_recordset(loose)
                            AS l (at timestamptz, last_at timestamptz, dimensions jsonb, last numeric, recorded numeric),
                               LATERAL ((SELECT dimensions FROM weir.meters WHERE meter = meter_name AND valid_from <= l.at ORDER BY valid_from DESC LIMIT 1)
                                         UNION ALL
                                        SELECT planned.dimensions WHERE planned.aggregate IS NOT NULL) m,
                               weir.series(l.dimensions, m.dimensions) s
                         WHERE l.at <@ spans) u
                 ORDER BY dimensions, last_at DESC, recorded DESC
            )
            SELECT sum(total), max(last_at) INTO part, newest
              FROM levels -- another list of dimensions ends all series
             WHERE here AND (names = (SELECT names FROM levels ORDER BY last_at DESC LIMIT 1)) IS NOT FALSE;
        ELSIF EXISTS (SELECT FROM weir.tenants WHERE tenant_key = tenant AND state = 'moved') THEN -- its levels have gone along
            SELECT 0, greatest(max(last_at), (SELECT max(last_at) FROM jsonb_to_recordset(loose) AS l (last_at timestamptz))) INTO part, newest
              FROM weir.windows w
             WHERE (w.tenant_key, w.meter) = (tenant, meter_name) AND w.aggregate = 'time_weighted' AND w.held = 'tenant_moved' AND w.from_at < ends;
        ELSE -- Level × time, up to now. A period's last two minutes are billed ahead.
            reached := CASE WHEN ends <= now() + interval '2 minutes' THEN ends ELSE now() END;
            WITH settings AS MATERIALIZED (
                SELECT valid_from, valid_to, era, names, seconds FROM weir.weighted_meters WHERE meter = meter_name
                 UNION ALL
                SELECT '-infinity', 'infinity', '-infinity', planned.dimensions, extract(epoch FROM planned.unit)
                 WHERE planned.aggregate IS NOT NULL
            ), pieces AS MATERIALIZED (
                SELECT d.dimensions COLLATE "C" AS dimensions, coalesce(l.key, '') COLLATE "C" AS key, l.last_at AS at, l.last AS level, s.names
                  FROM jsonb_to_recordset(loose) AS l (last_at timestamptz, dimensions jsonb, key text, last numeric)
                  JOIN settings s ON l.last_at >= s.valid_from AND l.last_at < s.valid_to, weir.series(l.dimensions, s.names) d
            ), series AS ( -- The running sums of weir.levels hold before fresh.
                SELECT dimensions, min(at) AS fresh
                  FROM (SELECT dimensions, stale_from AS at FROM weir.accruals WHERE (tenant_key, meter) = (tenant, meter_name) UNION ALL SELECT dimensions, at FROM pieces) u
                 GROUP BY 1
            ), areas AS ( -- from the start of time to either end
                SELECT e.dimensions, m.sign * (coalesce(b.area, 0) + coalesce(c.area, 0)) / s.seconds AS area
                  FROM series e
                  JOIN settings s ON greatest(begins, s.valid_from) < least(reached, s.valid_to)
                 CROSS JOIN LATERAL (VALUES (-1::numeric(21, 20), greatest(begins, s.valid_from)), (1, least(reached, s.valid_to))) m (sign, at)
                  LEFT JOIN LATERAL (
                       SELECT l.total * extract(epoch FROM m.at) - l.moment AS area
                         FROM weir.levels l
                        WHERE (l.tenant_key, l.meter, l.dimensions) = (tenant, meter_name, e.dimensions) AND l.at >= s.era AND l.at < least(e.fresh, m.at)
                        ORDER BY l.at DESC
                        LIMIT 1) b ON true
                 CROSS JOIN LATERAL (
                       SELECT sum((c.level - coalesce(c.previous,
                                  (SELECT CASE WHEN o.names = s.names THEN o.level END
                                     FROM weir.levels o -- compared as a row, so that only the primary key fits
                                    WHERE (o.tenant_key, o.meter, o.dimensions) = (tenant, meter_name, e.dimensions)
                                      AND o.key BETWEEN c.key AND c.key AND (o.key, o.at) < (c.key, c.at) AND (o.key, o.at) >= (c.key, s.era)
                                    ORDER BY o.key DESC, o.at DESC
                                    LIMIT 1), 0)) * (extract(epoch FROM m.at) - extract(epoch FROM c.at))) AS area
                         FROM (SELECT key, at, min(level) AS level, lag(min(level)) OVER (PARTITION BY key ORDER BY at) AS previous
                                 FROM (SELECT key, at, CASE WHEN names = s.names THEN level ELSE 0 END AS level
                                         FROM weir.levels l
                                        WHERE (l.tenant_key, l.meter, l.dimensions) = (tenant, meter_name, e.dimensions) AND l.at >= greatest(e.fresh, s.era) AND l.at < m.at
                                        UNION ALL
                                       SELECT key, at, level FROM pieces p WHERE p.dimensions = e.dimensions AND p.at >= s.era AND p.at < m.at) u
                                WHERE e.fresh < m.at
                                GROUP BY key, at) c) c
            )
            SELECT sum(area), CASE WHEN sum(area) <> 0 THEN CASE WHEN reached < ends THEN reached ELSE begins + (ends - begins) / 2 END END INTO part, newest
              FROM (SELECT round(sum(area), 9) AS area FROM areas GROUP BY dimensions) a;
        END IF;
        total := trim_scale(coalesce(total, 0) + coalesce(part, 0));
        latest := greatest(latest, newest);
        additive := additive IS NOT FALSE AND kind IN ('sum', 'count');
    END LOOP;
END
$function$;

CREATE OR REPLACE FUNCTION weir.payer(tenant text, lane text, meter_name text, moment timestamp with time zone, OUT standing text, OUT customer text)
 RETURNS record
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET enable_seqscan TO 'off'
AS $function$
DECLARE
    slack CONSTANT interval := '1 day'; -- how far the application may be ahead of a subscription, or behind it
    term  record;
    paid  boolean := false;             -- in a term before the moment
    given timestamptz;                  -- when the application made a payer's usage free
    idle  boolean := false;             -- the tenant paid for no meter at the moment
BEGIN
    FOR term IN
        SELECT y.*, lead(y.since, 1, 'infinity') OVER (ORDER BY y.noted_at) AS until,
               y.paying IS FALSE OR y.meters IS NOT NULL AND array_position(y.meters, meter_name) IS NULL AS waived,
               (y.subscribed ->> meter_name)::tstzmultirange AS spans
          FROM weir.payers y
         WHERE y.tenant_key = tenant AND y.exporter = lane
         ORDER BY y.noted_at
    LOOP
        IF idle AND term.paying AND NOT term.spans && tstzrange(moment, greatest(moment, term.noted_at + slack)) THEN
            -- The subscription lacks the price, so its other meters tell when it began.
            term.spans := (SELECT range_agg(value::tstzmultirange) FROM jsonb_each_text(term.subscribed));
        END IF;
        IF term.until <= moment THEN
            paid := paid OR term.customer IS NOT NULL AND NOT term.waived;
        ELSIF term.customer IS NULL OR term.waived THEN
            CONTINUE WHEN standing IS NOT NULL;
            standing := CASE WHEN term.listed THEN 'free' ELSE 'unknown' END;
            idle := term.customer IS NULL OR term.paying IS FALSE;
            given := CASE WHEN paid AND term.waived THEN term.since END;
        ELSIF term.spans @> moment THEN -- Also a later term: a payer owes from the subscription's start on.
            CONTINUE WHEN given IS NOT NULL AND term.spans @> tstzrange(given - interval '2 seconds', moment);
            standing := CASE WHEN term.paying THEN 'vouched' ELSE 'paying' END;
            customer := term.customer;
            RETURN;
        ELSIF standing IS NULL THEN
            standing := CASE
                WHEN term.subscribed IS NULL AND (term.paying IS NULL OR moment < date_trunc('second', term.noted_at))
                THEN 'pending'
                WHEN term.paying IS NULL THEN CASE WHEN term.spans IS NULL THEN 'paying' ELSE 'free' END
                WHEN term.spans && tstzrange(moment, greatest(moment, term.noted_at + slack)) THEN 'free'
                WHEN term.spans && tstzrange(least(moment, term.until - slack), moment) THEN 'free'
                ELSE 'vouched' END;
            customer := CASE WHEN standing <> 'free' THEN term.customer END;
        END IF;
    END LOOP;
END
$function$;

CREATE OR REPLACE FUNCTION weir.note_payer()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    bare weir.customers;
    own  boolean; -- the tenant has been its own customer
BEGIN
    IF TG_RELID <> 'weir.customers'::regclass THEN
        RAISE EXCEPTION 'weir.note_payer() belongs to weir.customers alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    IF TG_OP = 'DELETE' OR NEW.customer IS NOT NULL AND num_nonnulls(NEW.paying, NEW.meters, NEW.mirrored) = 0 THEN
        IF (SELECT min(noted_at) FROM weir.payers
             WHERE hashtext(exporter) = hashtext(coalesce(NEW.exporter, OLD.exporter))) IS NULL THEN
            RETURN NULL;
        END IF;
    END IF;
    own := EXISTS (SELECT FROM weir.meters WHERE exporter = NEW.exporter AND NOT needs_customer)
       AND EXISTS (SELECT FROM weir.periods WHERE customer = NEW.tenant_key AND exporter = NEW.exporter AND item <> '');
    IF TG_OP = 'INSERT' AND current_setting('transaction_isolation') = 'serializable' AND NOT own THEN
        -- Sign-ups that read the history would fail each other. This row takes over a time without one all the same.
        INSERT INTO weir.payers (tenant_key, exporter, noted_at, since, listed, customer, paying, meters)
        VALUES (NEW.tenant_key, NEW.exporter, clock_timestamp(), '-infinity', true, NEW.customer, NEW.paying, NEW.meters)
            ON CONFLICT DO NOTHING;
        RETURN NULL;
    END IF;
    bare.tenant_key := coalesce(OLD.tenant_key, NEW.tenant_key);
    bare.exporter := coalesce(OLD.exporter, NEW.exporter);
    IF TG_OP <> 'INSERT' THEN
        PERFORM weir.add_payer(OLD, true, true); -- the row may be older than the history
        IF (OLD.tenant_key, OLD.exporter) IS DISTINCT FROM (NEW.tenant_key, NEW.exporter) THEN
            PERFORM weir.add_payer(bare, false, false);
        END IF;
    ELSIF own
      AND NOT EXISTS (SELECT FROM weir.payers -- deleted and inserted again
                       WHERE (tenant_key, exporter) = (NEW.tenant_key, NEW.exporter) AND noted_at >= now()) THEN
        bare.customer := NEW.tenant_key;
        PERFORM weir.add_payer(bare, true, true);
    END IF;
    IF TG_OP <> 'DELETE' THEN
        PERFORM weir.add_payer(NEW, true, false);
    END IF;
    RETURN NULL;
END
$function$;

DROP ROUTINE IF EXISTS weir.is_plain(text);

CREATE OR REPLACE FUNCTION weir.complete_payers(lane text)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET lock_timeout TO '2s'
AS $function$
DECLARE
    missed text;
    said   weir.customers;
BEGIN
    IF NOT EXISTS (SELECT FROM weir.payers WHERE exporter = lane) AND NOT EXISTS (
       SELECT FROM weir.customers WHERE exporter = lane AND (customer IS NULL OR num_nonnulls(paying, meters) > 0)) THEN
        RETURN;
    END IF;
    FOR missed IN
        SELECT tenant_key
          FROM (SELECT tenant_key, customer, paying, meters FROM weir.customers WHERE exporter = lane
                 UNION ALL
                SELECT tenant_key, customer, paying, meters
                  FROM (SELECT DISTINCT ON (tenant_key) * FROM weir.payers WHERE exporter = lane
                         ORDER BY tenant_key DESC, noted_at DESC) y
                 WHERE listed) both_sides
         GROUP BY tenant_key, customer, paying, meters
        HAVING count(*) = 1
    LOOP
        SELECT * INTO said FROM weir.customers WHERE tenant_key = missed AND exporter = lane;
        said.tenant_key := missed;
        said.exporter := lane;
        PERFORM weir.add_payer(said, FOUND, NOT EXISTS (SELECT FROM weir.payers WHERE tenant_key = missed));
    END LOOP;
END
$function$;

CREATE OR REPLACE FUNCTION weir.billed_level(tenants text[], meter_name text, target jsonb, moment timestamp with time zone)
 RETURNS numeric
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET enable_seqscan TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
DECLARE
    during tstzrange;
    closed timestamptz;
    billed numeric := 0;
BEGIN
    FOR during, closed IN SELECT * FROM weir.earlier_lines(tenants, meter_name, target ->> 'customer', moment) LOOP
        SELECT billed + greatest((max(possible))[2], (max(certain))[2], 0) INTO billed
          FROM (SELECT i.*
                  FROM weir.windows w, LATERAL (
                       SELECT max(item) AS possible,
                              max(item) FILTER (WHERE stamp < date_trunc('minute', upper(during))
                                                  AND coalesce(merged.accepted <= upper(during), accepted_at < upper(during))) AS certain
                         FROM (SELECT) one
                         LEFT JOIN (weir.window_items(w) sent JOIN weir.deliveries USING (id)) ON true
                         LEFT JOIN LATERAL ( -- Merged levels differ in their timestamps. These times are rounded up.
                              SELECT sent.at + m.attempt_delay * interval '1 second' AS attempted,
                                     sent.at + m.accept_delay * interval '1 second' AS accepted
                                FROM weir.merged_items k,
                                     unnest(k.seconds, k.attempt_delays, k.accept_delays) m (seconds, attempt_delay, accept_delay)
                               WHERE (k.id, k.inserted_at) = (sent.id, sent.made)
                                 AND sent.at + m.seconds * interval '1 second'
                                   = (SELECT (o.payload ->> 'timestamp')::timestamptz FROM weir.outbox o WHERE o.id = sent.id)
                              OFFSET 0) merged ON true,
                              coalesce(at, billed_at) stamp,
                              LATERAL (SELECT ARRAY[extract(epoch FROM stamp), coalesce(value, emitted)]) v (item)
                        WHERE stamp <@ during
                          AND (coalesce(merged.attempted - interval '0.999999 s', first_attempt_at, made) < closed) IS NOT FALSE) i
                 WHERE hashtext(meter || destination::text) = hashtext(meter_name || target::text) AND destination = target
                   AND aggregate || '' = 'last' AND revision > 0 AND from_at < upper(during)
                   AND billed_at < upper(during) + interval '1 hour' -- one that a late edge has torn has items on both sides
                   AND billed_at > coalesce(lower(during), '-infinity') - interval '1 hour' AND possible IS NOT NULL
                 ORDER BY billed_at DESC
                 LIMIT 5) latest; -- The series of an hour take turns to send.
    END LOOP;
    RETURN billed;
END
$function$;

CREATE OR REPLACE FUNCTION weir.add_payer(said weir.customers, present boolean, billed boolean)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    latest weir.payers;
    gap    weir.payers; -- the time without a row, which the new row takes over
    noted  timestamptz;
    begins timestamptz;
BEGIN
    IF present THEN
        DELETE FROM weir.payers
         WHERE (tenant_key, exporter) = (said.tenant_key, said.exporter) AND NOT listed
           AND noted_at = (SELECT max(noted_at) FROM weir.payers
                            WHERE (tenant_key, exporter) = (said.tenant_key, said.exporter))
     RETURNING * INTO gap;
    END IF;
    SELECT * INTO latest
      FROM weir.payers
     WHERE (tenant_key, exporter) = (said.tenant_key, said.exporter)
     ORDER BY noted_at DESC
     LIMIT 1;
    IF (gap.noted_at < now()) IS NOT TRUE AND (latest.listed, latest.customer, latest.paying, latest.meters)
       IS NOT DISTINCT FROM (present, said.customer, said.paying, said.meters) THEN
        RETURN;
    END IF;
    noted := greatest(clock_timestamp(), latest.noted_at + interval '1 microsecond');
    begins := date_trunc('second', noted);
    IF latest.customer IS NOT NULL AND latest.paying IS NOT FALSE THEN -- a payer's last second is owed
        begins := begins + interval '1 second';
    END IF;
    INSERT INTO weir.payers (tenant_key, exporter, noted_at, since, listed, customer, paying, meters, subscribed)
    VALUES (said.tenant_key, said.exporter, noted,
            CASE WHEN latest.since IS NULL THEN '-infinity' ELSE coalesce(gap.since, greatest(begins, latest.since)) END,
            present, said.customer, said.paying, said.meters,
            CASE WHEN said.customer IS NULL OR NOT said.paying THEN NULL
                 WHEN billed THEN '{}'
                 WHEN latest.customer = said.customer AND gap.since IS NULL THEN latest.subscribed END)
        ON CONFLICT DO NOTHING;
END
$function$;
-- +goose StatementEnd

DROP INDEX CONCURRENTLY IF EXISTS weir.payers_lane_idx;

-- +goose StatementBegin
ALTER TABLE weir.payers DROP COLUMN IF EXISTS plain;

DROP TABLE IF EXISTS weir.lane_facts;
-- +goose StatementEnd
