-- Enqueues what the windows that are due have gained since their last item: so many windows at most, and none that
-- somebody else has locked. It returns the number of items and of held windows, whether any window was due, the items
-- that another copy of the database may have made a while ago, with that time, and whether a trigger has skipped a row.
--
-- A window that another reporter bills makes no item, and is never held: see weir.cutovers. Nor does free usage.
--
-- A provider takes 15 digits, 12 of them decimals. What a value has besides stays in the window, which emits it at once
-- in another item if it is 1e-12 or more. Nothing here may fail because of one window: weir.outbox would refuse all.
\set modes '''{"stripe": "test"}'''
\set items 10000
\set aside false
WITH due AS MATERIALIZED (
    SELECT *
      FROM weir.windows
     WHERE next_at <= now() AND NOT :aside
       AND meter NOT IN (SELECT m.meter FROM weir.meters m WHERE :modes::text::jsonb ->> m.exporter <> m.mode)
     ORDER BY next_at
     LIMIT :items
       FOR UPDATE SKIP LOCKED
), addressed AS MATERIALIZED (
    SELECT d.source, d.tenant_key, d.meter, d.from_at, d.dimensions, d.aggregate, d.total, d.emitted, d.written_off, d.revision,
           d.rows, d.names, d.billed_at, d.moved_at,
           coalesce(d.first_at, d.from_at) AS earliest, d.last_at, a.*, d.to_at, d.next_at AS due_at,
           a.address ? 'shadow' OR a.configured ? 'free' AS shadow, (a.configured ? 'free') IS TRUE AS free,
           -- Of several databases, one bills a tenant's maxima, keys and levels: see check.go and move.go.
           CASE WHEN d.aggregate IN ('last', 'max', 'unique') OR d.aggregate = 'time_weighted' AND d.from_at > now() - interval '841 hours' THEN
           (SELECT CASE WHEN state = 'moved' THEN CASE WHEN d.carried = d.rows THEN 'nothing' ELSE 'tenant_moved' END
                        WHEN state <> 'here' AND current_setting('weir.label', true) <> '' THEN 'tenant_' || state END
              FROM coalesce((SELECT t.state FROM weir.tenants t WHERE t.tenant_key = d.tenant_key), 'unchecked') state) END AS away,
           CASE WHEN d.held IS NULL THEN d.next_at ELSE least(d.last_at, d.next_at) END AS exposed, p.edge, p.since AS opens, p.until AS closes,
           p.begins AS period_begins, p.ends AS period_ends,
           d.torn_at IS NULL AND d.undivided IS NULL
           AND (coalesce(d.first_at, d.from_at) < CASE WHEN d.aggregate IN ('max', 'unique') THEN p.begins ELSE p.since END
                OR d.aggregate = 'time_weighted' AND d.billed_at >= p.until) AS tears
      FROM due d, weir.address(d) a, weir.period(d.tenant_key, d.meter, d.last_at) p

-- A tenant's meter waits while one of its windows is being divided (divide.go), but not for ever.
), dividing AS MATERIALIZED (
    SELECT tenant_key, meter FROM addressed WHERE tears
     UNION
    SELECT tenant_key, meter FROM weir.windows WHERE torn_at > now() - interval '10 minutes'

-- A last value depends on what is sent to its period's earlier lines, and by tenants that have left. If those are due
-- too, it waits for the next pass.
), turns AS (
    SELECT *, rank() OVER (PARTITION BY meter, address
                               ORDER BY nullif(opens, period_begins) NULLS FIRST, address = configured) AS turn
      FROM addressed
     WHERE aggregate = 'last' AND address ? 'lane'
     UNION ALL
    SELECT *, 1 FROM addressed WHERE (aggregate = 'last' AND address ? 'lane') IS NOT TRUE
), queued AS MATERIALIZED (
    SELECT *, CASE WHEN (tenant_key, meter) IN (TABLE dividing) THEN interval '10 seconds' WHEN turn > 1 THEN '0' END AS wait
      FROM turns
), postponed AS (
    UPDATE weir.windows w
       SET torn_at = CASE WHEN d.tears THEN now() ELSE w.torn_at END, next_at = now() + d.wait
      FROM (SELECT * FROM queued WHERE wait IS NOT NULL OFFSET 0) d
     WHERE (w.source, w.tenant_key, w.meter, w.from_at, w.dimensions) = (d.source, d.tenant_key, d.meter, d.from_at, d.dimensions)
 RETURNING 1
), placed AS (
    SELECT * FROM queued WHERE wait IS NULL

-- A maximum, or a number of unique keys, is billed once for each period, series and destination. Those have several
-- windows after a change of price or meter, or if usage comes from several tables. Their totals don't add up. A window
-- belongs to the period of its usage, whatever its own bounds are.
--
-- If that lies in two, the window couldn't be divided. At a learnt edge it is billed in the later period, which credits
-- what it sends there, and the comparison of invoices reports the doubt. Otherwise, and after a move, it is held.
), periods AS MATERIALIZED (
    SELECT d.*, o.*
      FROM placed d
      LEFT JOIN LATERAL (
           SELECT p.begins, p.ends, o.* FROM weir.period(d.tenant_key, d.meter, d.earliest) p, LATERAL (
           WITH learnt AS MATERIALIZED (
               SELECT * FROM weir.edges e WHERE e.tenant_key = d.tenant_key AND e.at IN (p.anchor, p.ends) AND e.learnt ? d.meter
           ), before_drop AS MATERIALIZED ( -- the period's lines, if counting has started again after a dropped part
               SELECT range_agg(during) AS lines
                 FROM learnt, weir.earlier_lines(ARRAY[d.tenant_key], d.meter, d.address ->> 'customer', at)
                WHERE at = p.begins AND kinds ? d.meter
           ), met AS MATERIALIZED ( -- the series' windows in the period
               SELECT w.*, w AS whole, lines, begun >= p.begins AS own, begun <@ lines AS earlier,
                      w.from_at > d.from_at AND w.revision = 0 AND w.next_at IS NOT NULL AND w.written_off IS NULL AS follows -- bills its own gain
                 FROM before_drop, weir.windows w, LATERAL (SELECT coalesce(w.first_at, w.from_at)) b (begun)
                WHERE (w.tenant_key, w.meter, w.dimensions, w.aggregate) = (d.tenant_key, d.meter, d.dimensions, d.aggregate)
                  AND w.aggregate IN ('max', 'unique') AND (w.last_at >= p.begins OR begun <@ lines) AND begun < p.ends
                  AND (SELECT address FROM weir.address(w)) IS NOT DISTINCT FROM d.address
           ), billed AS MATERIALIZED ( -- by earlier windows: on those lines, and since counting has started
               SELECT sum(emitted + coalesce(written_off, 0) - coalesce(elsewhere, 0)) FILTER (WHERE earlier) AS on_lines,
                      sum(coalesce(here, 0) + CASE WHEN next_at IS NOT NULL AND last_at < p.ends -- it is about to
                                                   THEN greatest(total - emitted - coalesce(written_off, 0), 0) ELSE 0 END)
                      FILTER (WHERE last_at >= p.begins) AS credit
                 FROM met, LATERAL (
                      SELECT sum(value) FILTER (WHERE at >= p.begins AND at < p.ends) AS here,
                             sum(value) FILTER (WHERE NOT at <@ lines) AS elsewhere
                        FROM (SELECT at, value FROM weir.window_items(whole)
                               UNION ALL
                              SELECT * FROM jsonb_to_recordset(jsonb_path_query_array(brought, '$.*.items[*]'))
                                         AS (timestamp timestamptz, value numeric)) i) sent
                WHERE NOT own AND p.anchor IN (SELECT at FROM learnt)
           ), reached AS ( -- the peak of the parts that are billed or open
               SELECT CASE WHEN d.aggregate = 'max' OR count(*) = 1 THEN max(total) FILTER (WHERE own OR last_at <@ lines)
                           ELSE (SELECT count(DISTINCT k.key)
                                   FROM met JOIN weir.seen k USING (source, tenant_key, meter, from_at, dimensions)
                                  WHERE own AND NOT follows OR coalesce(k.at, last_at) <@ lines) END AS peak
                 FROM met
                WHERE own AND NOT follows OR earlier
           ), standing AS (
               SELECT bool_or(CASE WHEN revision = 0 AND written_off IS NULL AND (NOT own OR last_at >= p.ends)
                                    AND (SELECT t.moves > 0 FROM weir.tenants t WHERE t.tenant_key = d.tenant_key) THEN true
                                   WHEN own THEN last_at >= p.ends AND NOT EXISTS (SELECT FROM learnt WHERE at = p.ends)
                                   ELSE (billed_at >= p.begins OR p.assumed AND to_at = 'infinity' AND written_off IS NULL)
                                        AND NOT EXISTS (SELECT FROM learnt WHERE at = p.anchor) END) AS torn,
                      bool_or(from_at > d.from_at AND revision > 0) AS overtaken,
                      sum(emitted + coalesce(written_off, 0)) FILTER (WHERE own) AS settled
                 FROM met
                WHERE last_at >= p.begins
           )
           SELECT torn, overtaken,
                  greatest(greatest(peak, on_lines) - coalesce(on_lines, 0),
                           CASE WHEN NOT EXISTS (SELECT FROM learnt WHERE at = p.anchor AND recounted) THEN credit END) -- else all usage is known
                  - coalesce(credit, 0) - settled AS owed
             FROM standing, reached, billed) o
            WHERE d.aggregate IN ('max', 'unique') AND d.shadow IS NOT TRUE
           OFFSET 0) o ON true
), mixed AS MATERIALIZED ( -- periods whose series were told apart by different dimensions: their usage may overlap
    SELECT tenant_key, meter, begins
      FROM (SELECT DISTINCT tenant_key, meter, aggregate, begins, ends FROM periods WHERE begins IS NOT NULL) p
     WHERE (SELECT count(DISTINCT w.names)
              FROM weir.windows w
             WHERE (w.tenant_key, w.meter, w.aggregate) = (p.tenant_key, p.meter, p.aggregate)
               AND w.aggregate IN ('max', 'unique') AND w.last_at >= p.begins AND coalesce(w.first_at, w.from_at) < p.ends) > 1
), shares AS MATERIALIZED ( -- each window sends what it adds to the earlier ones; only the latest takes something back
    SELECT *, begins IS NOT NULL AND (tenant_key, meter, begins) IN (SELECT * FROM mixed) AS mixed,
           so_far - coalesce(max(so_far) OVER (PARTITION BY tenant_key, meter, aggregate, dimensions, begins, address ORDER BY from_at, source
                                               ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING), 0) AS share
      FROM (SELECT *, CASE WHEN lead(source) OVER (PARTITION BY tenant_key, meter, aggregate, dimensions, begins, address ORDER BY from_at, source) IS NULL THEN owed
                           WHEN NOT overtaken THEN greatest(owed, 0) END AS so_far
              FROM periods) p

-- The provider keeps one level for a customer and meter. So one window sends it for all that are due between two edges:
-- the sum of the tenants' levels, as of the latest window that is due or has sent one, less what the period's earlier
-- lines bill.
), senders AS (
    SELECT *, row_number() OVER (PARTITION BY meter, aggregate, opens, closes, address,
                                              CASE WHEN (address = configured AND away IS NULL) IS NOT TRUE THEN tenant_key END
                                     ORDER BY last_at DESC, tenant_key, dimensions, source) = 1 AS sends
      FROM shares
), levels AS MATERIALIZED (
    SELECT d.*, l.*
      FROM senders d
      LEFT JOIN LATERAL (
           WITH sent AS MATERIALIZED ( -- to the line so far. An item in the minute before its edge may be there too.
               SELECT max(from_at) AS from_at, max(billed_at) AS stamp,
                      greatest(d.last_at, max(last_at) FILTER (WHERE last_at < d.closes)) AS moment,
                      greatest(CASE d.source WHEN '_repeat' THEN d.last_at END,
                               max(last_at) FILTER (WHERE source = '_repeat')) AS vacated, -- see leave.sql
                      (max(ARRAY[extract(epoch FROM billed_at),
                                 CASE WHEN revision > 0 AND billed_at >= d.opens THEN emitted END]))[2] AS level
                 FROM weir.windows
                WHERE hashtext(meter || destination::text) = hashtext(d.meter || d.address::text) AND destination = d.address
                  AND aggregate || '' = 'last'
                  AND billed_at >= date_trunc('minute', d.opens) AND billed_at < d.closes
           ), reached AS (
               SELECT sum(CASE (latest).source WHEN '_repeat' THEN 0 ELSE t.level END) AS level, max((latest).last_at) AS at,
                      weir.billed_level(array_agg((latest).tenant_key), d.meter, d.address, max(moment)) AS billed
                 FROM sent, weir.tenant_levels(d.tenant_key, d.meter, d.address, moment,
                                               CASE moment WHEN vacated THEN moment + interval '1 microsecond' ELSE d.closes END) t
           ), owed AS MATERIALIZED (
               SELECT at, level - least(billed, greatest(level, 0)) AS level FROM reached
           -- A level that was dated in its period's last minute, before that was known, may be on no line. So it is also
           -- sent with an earlier time, while the invoice can still be a draft.
           ), echo AS (
               SELECT (SELECT second
                        WHERE sent.stamp > second AND second > d.opens AND d.closes = d.period_ends
                          AND d.closes > now() - interval '3 days' AND owed.level IS DISTINCT FROM (
                              SELECT i.value FROM weir.windows w, weir.window_items(w) i
                               WHERE hashtext(meter || destination::text) = hashtext(d.meter || d.address::text)
                                 AND destination = d.address AND aggregate || '' = 'last'
                                 AND billed_at >= second AND i.at = second
                               ORDER BY i.id DESC
                               LIMIT 1)) AS at
                 FROM sent, owed, date_trunc('minute', d.closes, 'UTC') m, LATERAL (SELECT m - interval '1 second') s (second)
           )
           SELECT CASE WHEN owed.level = d.written_off THEN NULL
                       WHEN owed.level = sent.level AND d.from_at <= sent.from_at AND echo.at IS NULL THEN NULL
                       WHEN owed.level = 0 AND d.rows = 0 AND sent.stamp IS NULL THEN NULL -- an empty line bills 0
                       ELSE owed.level END AS level,
                  owed.at, sent.stamp AS previous, echo.at AS echo, owed.level = sent.level AS unchanged
             FROM sent, owed, echo
            WHERE d.aggregate = 'last' AND d.sends AND d.shadow IS NOT TRUE
           OFFSET 0) l ON true

-- The levels after an edge may include one from before it. So the first window there is judged again: the tenant's own,
-- and the first that has sent to the customer.
), ended AS MATERIALIZED (
    SELECT DISTINCT ON (tenant_key, meter, closes) tenant_key, meter, closes, address, names, away
      FROM levels
     WHERE aggregate = 'last' AND closes <= now() AND shadow IS NOT TRUE
     ORDER BY tenant_key, meter, closes, last_at DESC
), successors AS (
    SELECT w.ctid AS place
      FROM ended d, LATERAL (
           (SELECT ctid FROM weir.windows
             WHERE tenant_key = d.tenant_key AND meter = d.meter AND aggregate = 'last' AND from_at >= d.closes
             ORDER BY from_at
             LIMIT 1)
            UNION ALL
           (SELECT ctid FROM weir.windows
             WHERE hashtext(meter || destination::text) = hashtext(d.meter || d.address::text) AND destination = d.address
               AND aggregate || '' = 'last' AND billed_at >= d.closes AND last_at >= d.closes
             ORDER BY billed_at
             LIMIT 1)) w
     UNION ALL -- So may those that a tenant has since taken to another customer.
    SELECT w.ctid
      FROM levels d, LATERAL (
           SELECT ctid FROM weir.windows
            WHERE (tenant_key, meter, dimensions) = (d.tenant_key, d.meter, '{"": ""}') AND aggregate = 'last'
              AND from_at > d.last_at AND destination <> d.address
            ORDER BY from_at
            LIMIT 1) w
     WHERE d.aggregate = 'last' AND d.rows > 0
), continued AS ( -- A level holds across a change of price. A window without rows sends it there, as in repeat.sql.
    INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, names,
                              first_at, last_at, next_at)
    SELECT 'usage', tenant_key, meter, closes, '{"": ""}', closes + interval '1 second', 'last', 0, 0, 0, names,
           closes, closes, now()
      FROM ended d
     WHERE away IS NULL
       AND (SELECT learnt ->> meter = address ->> 'customer' AND coalesce(kinds ->> meter, kind) <> 'period'
              FROM weir.edges WHERE tenant_key = d.tenant_key AND at = closes)
        ON CONFLICT DO NOTHING
), crowded AS MATERIALIZED ( -- tenants with too many series in one window
    SELECT source, tenant_key, meter, from_at
      FROM (SELECT DISTINCT source, tenant_key, meter, from_at FROM due WHERE dimensions <> '{}') d,
           LATERAL (SELECT max_series FROM weir.meters m WHERE m.meter = d.meter ORDER BY valid_from DESC LIMIT 1) m
     WHERE (SELECT count(*)
              FROM (SELECT FROM weir.windows w
                     WHERE w.source = d.source AND w.tenant_key = d.tenant_key AND w.meter = d.meter AND w.from_at = d.from_at AND (w.rows > 0 OR w.aggregate = 'time_weighted')
                     LIMIT m.max_series + 1) w) > m.max_series
), valued AS (
    SELECT d.*, g.change, d.ref || '/' || d.revision + 1 AS subject_ref,
           trunc(g.change, greatest(0, least(12, 15 - length(trunc(abs(g.change))::text)))) AS item,
           -- A provider may cut its lines at an edge or at the start of the edge's minute, and give the bound to either side:
           -- so no item is stamped in between. A level gets a later second than the one before it, and a minute is kept
           -- free for that.
           least(greatest(least(date_trunc('second', coalesce(d.at, accrued.at, d.last_at)), CASE WHEN safe AND d.aggregate = 'last' THEN latest - interval '59 seconds' END),
                          d.previous + interval '1 second', CASE WHEN safe THEN o.opens + interval '1 second' END),
                 CASE WHEN safe THEN latest ELSE o.closes - interval '1 second' END, CASE WHEN unchanged THEN echo END) AS stamp
      FROM levels d,
           -- Like a sum, level × time is dated at its latest usage, so no line that has ended gets the time after it.
           LATERAL (SELECT CASE WHEN d.aggregate = 'time_weighted' THEN greatest(d.from_at, d.billed_at, (
                           SELECT least(until, CASE WHEN l.total = 0 THEN l.at END) - interval '1 microsecond'
                             FROM weir.accruals a, least(a.reached, d.to_at, d.closes, d.moved_at) until, LATERAL (
                                  SELECT at, total FROM weir.levels l
                                   WHERE (l.tenant_key, l.meter, l.dimensions) = (d.tenant_key, d.meter, d.dimensions)
                                     AND l.at < until
                                   ORDER BY l.at DESC
                                   LIMIT 1) l
                            WHERE (a.tenant_key, a.meter, a.dimensions) = (d.tenant_key, d.meter, d.dimensions))) END AS at
                    OFFSET 0) accrued,
           LATERAL (SELECT CASE WHEN d.aggregate IN ('sum', 'count', 'time_weighted') THEN d.total - d.emitted - coalesce(d.written_off, 0)
                                ELSE coalesce(d.share, d.level) END AS change) g,
           -- A new price has closed the old one's line. A maximum or keys are owed to the period, so the open line takes them.
           -- It also takes the correction of such an item.
           LATERAL (SELECT CASE WHEN d.closes < least(d.period_ends, now()) AND (d.share > 0 OR d.share < 0 AND (
                            SELECT (o.payload ->> 'timestamp')::timestamptz > d.closes AND (o.payload ->> 'value')::numeric >= -d.share
                              FROM weir.outbox o
                             WHERE o.identity = weir.identity(d.tenant_key, 'window', d.ref || '/' || d.revision, d.address ->> 'lane',
                                                              d.address ->> 'account', d.address ->> 'mode', d.mapping_version)
                             LIMIT 1)) THEN
                           (SELECT max(e.at) FROM weir.edges e
                             WHERE e.tenant_key = d.tenant_key AND e.learnt ? d.meter
                               AND e.at >= d.closes AND e.at < least(d.period_ends, now())) END AS repriced
                    OFFSET 0) r,
           LATERAL (SELECT coalesce(repriced, d.opens) AS opens, CASE WHEN repriced IS NULL THEN d.closes ELSE d.period_ends END AS closes) o,
           LATERAL (SELECT date_trunc('minute', o.closes, 'UTC') - interval '1 second' AS latest) l,
           LATERAL (SELECT latest >= greatest(o.opens + interval '1 second', d.previous) AS safe) s
), judged AS MATERIALIZED (
    SELECT v.*,
           -- Another reporter may miss usage that arrives after weir has taken over from it.
           CASE WHEN v.shadow AND NOT v.free THEN
           v.due_at > greatest(v.to_at, (SELECT coalesce(min(greatest(c.at, c.decided_at)), 'infinity') FROM weir.cutovers c
                                          WHERE c.meter = v.meter AND c.tenant_key IN ('', v.tenant_key) AND c.at > v.from_at AND c.route IS NOT NULL))
           AND NOT EXISTS (SELECT FROM weir.meters m WHERE m.meter = v.meter AND v.due_at = v.to_at + m.grace) END AS overdue,
           CASE WHEN v.shadow THEN 'nothing'
                WHEN v.away = 'nothing' OR v.away IS NOT NULL AND n.doubt IS NULL THEN v.away
                WHEN n.doubt IS NOT NULL THEN n.doubt
                WHEN (v.torn OR v.mixed) AND (v.written_off IS NULL OR v.item <> 0) -- also if it seems to owe nothing
                THEN CASE WHEN v.torn THEN 'late_edge' ELSE 'mixed_dimensions' END
                WHEN v.change IS NULL OR v.item = 0 AND v.aggregate <> 'last' THEN 'nothing'
                WHEN v.mapping_version IS NULL THEN 'no_meter'
                WHEN v.address IS NULL THEN 'no_customer'
                WHEN (v.source, v.tenant_key, v.meter, v.from_at) IN (SELECT * FROM crowded) THEN 'max_series'
                WHEN abs(v.change) >= 1e15 OR v.aggregate = 'last' AND v.item <> v.change THEN 'too_many_digits'
                WHEN weir.flaw(v.tenant_key) IS NOT NULL THEN 'tenant_key_invalid'
                WHEN v.edge > v.earliest AND v.aggregate NOT IN ('max', 'unique') -- it has usage of both sides
                 AND (SELECT e.learnt IS NULL FROM weir.edges e WHERE e.tenant_key = v.tenant_key AND e.at = v.edge) THEN 'late_edge'
                WHEN (SELECT o.id FROM weir.outbox o
                       WHERE o.identity = weir.identity(v.tenant_key, 'window', v.subject_ref, v.address ->> 'lane', v.address ->> 'account',
                                                        v.address ->> 'mode', v.mapping_version)
                       LIMIT 1) IS NOT NULL THEN 'item_exists' END AS verdict
      FROM valued v,
           (SELECT (SELECT CASE WHEN twin IS NOT NULL THEN 'same_name' WHEN checked_as IS DISTINCT FROM label THEN 'name_unchecked' END
                      FROM weir.cursors, current_setting('weir.label', true) label
                     WHERE source = 'usage' AND label <> '') AS doubt
            OFFSET 0) n
), items AS (
    INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, exporter, destination_account, mode, mapping_version, payload)
    SELECT tenant_key, 'window', subject_ref, address ->> 'lane', address ->> 'account', address ->> 'mode', mapping_version,
           jsonb_build_object('value', trim_scale(item)::text, 'timestamp', to_char(stamp AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'))
           || CASE WHEN dimensions = '{}' OR aggregate = 'last' THEN '{}' ELSE jsonb_build_object('dimensions', dimensions::jsonb) END
           || (address - '{lane,account,mode}'::text[])
      FROM judged
     WHERE verdict IS NULL
     ORDER BY stamp
 RETURNING id, tenant_key, subject_ref
), copies AS ( -- for a second lane that doesn't invoice. They are no windows' items, so no audit counts them.
    INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, exporter, destination_account, mode, mapping_version, payload)
    SELECT j.tenant_key, 'window_copy', j.subject_ref, c.copy ->> 'lane', c.copy ->> 'account', j.address ->> 'mode', c.copy ->> 'mapping_version',
           jsonb_build_object('value', trim_scale(item)::text, 'timestamp', to_char(stamp AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'), 'customer',
                              coalesce((SELECT k.customer FROM weir.customers k WHERE k.tenant_key = j.tenant_key AND k.exporter = c.copy ->> 'lane'), j.tenant_key))
           || CASE WHEN dimensions = '{}' OR aggregate = 'last' THEN '{}' ELSE jsonb_build_object('dimensions', dimensions::jsonb) END
           || CASE WHEN c.copy -> 'payload' ? 'feature' THEN '{}' ELSE jsonb_build_object('meter', j.meter) END || (c.copy -> 'payload')
      FROM (SELECT * FROM judged WHERE verdict IS NULL AND meter = ANY (ARRAY(SELECT meter FROM weir.cutovers WHERE copy IS NOT NULL)) OFFSET 0) j,
           weir.cutover(j.tenant_key, j.meter, j.earliest) c
     WHERE c.copy ->> 'lane' <> j.address ->> 'lane'
       AND (SELECT o.id FROM weir.outbox o
             WHERE o.identity = weir.identity(j.tenant_key, 'window_copy', j.subject_ref, c.copy ->> 'lane', c.copy ->> 'account', j.address ->> 'mode', c.copy ->> 'mapping_version')
             LIMIT 1) IS NULL
     ORDER BY stamp
), updated AS (
    UPDATE weir.windows w
       SET emitted = CASE WHEN j.verdict IS NOT NULL THEN w.emitted WHEN w.aggregate = 'last' THEN j.item ELSE w.emitted + j.item END,
           revision = w.revision + (j.verdict IS NULL)::int,
           billed_at = CASE WHEN j.verdict IS NOT NULL THEN w.billed_at
                            WHEN j.stamp = j.echo AND w.billed_at < j.closes THEN greatest(j.stamp, w.billed_at) ELSE j.stamp END,
           destination = CASE WHEN j.shadow THEN CASE WHEN w.revision > 0 THEN w.destination END
                              WHEN j.verdict <> 'nothing' THEN w.destination ELSE j.address END,
           shadowed = CASE WHEN j.overdue THEN coalesce(w.shadowed, 0) WHEN j.shadow AND NOT j.free THEN w.total END,
           free = CASE WHEN j.free THEN w.total - CASE w.aggregate WHEN 'last' THEN 0 ELSE w.emitted + coalesce(w.written_off, 0) END END,
           late_at = CASE WHEN j.overdue AND w.rows > 0 AND w.total <> coalesce(w.shadowed, 0) THEN now() END,
           -- For a change of destination that left no request, as in a table that logical replication fills.
           moved_at = coalesce(w.moved_at, CASE WHEN j.address <> j.configured AND NOT j.free AND least(j.closes, CASE WHEN w.aggregate NOT IN ('max', 'unique') THEN w.to_at END) > now()
                                                THEN greatest(w.last_at + interval '1 microsecond', date_trunc('second', w.from_at) + interval '1 second') END),
           held = nullif(j.verdict, 'nothing'),
           owed = CASE WHEN j.verdict <> 'nothing' AND j.away IS NULL THEN coalesce(j.change, 0) END,
           -- A held window rests until a change wakes it. The daily retry is for changes that leave no request.
           next_at = CASE WHEN j.verdict = 'nothing' THEN NULL
                          WHEN j.verdict IS NOT NULL THEN now() + interval '24 hours'
                          WHEN abs(j.change - j.item) >= 1e-12 THEN now()
                          WHEN j.stamp > j.echo AND (j.stamp, j.item) IS DISTINCT FROM (w.billed_at, w.emitted) THEN now() END
      FROM judged j
     WHERE (w.source, w.tenant_key, w.meter, w.from_at, w.dimensions) = (j.source, j.tenant_key, j.meter, j.from_at, j.dimensions)
 RETURNING 1
), late AS MATERIALIZED ( -- grouping needs no join, which could only be a nested loop here
    SELECT array_agg(id) AS ids, array_agg(exposed) AS since
      FROM (SELECT max(id) AS id, max(exposed) AS exposed
              FROM (SELECT tenant_key, subject_ref, id, NULL::timestamptz AS exposed FROM items
                     UNION ALL
                    SELECT tenant_key, subject_ref, NULL, exposed FROM judged WHERE verdict IS NULL) made
             GROUP BY tenant_key, subject_ref) paired
     WHERE exposed < now() - interval '15 minutes' AND id IS NOT NULL
), woken AS (
    UPDATE weir.windows
       SET next_at = now()
     WHERE ctid = ANY (ARRAY(
           SELECT ctid FROM weir.windows
            WHERE ctid = ANY (ARRAY(TABLE successors)) AND next_at IS NULL
              FOR UPDATE SKIP LOCKED))
)
SELECT count(*) FILTER (WHERE verdict IS NULL), count(*) FILTER (WHERE verdict <> 'nothing'), EXISTS (SELECT FROM due),
       (SELECT ids FROM late), (SELECT since FROM late),
       (SELECT count(*) FROM items) < count(*) FILTER (WHERE verdict IS NULL)
       OR (SELECT count(*) FROM updated) + (SELECT count(*) FROM postponed) < (SELECT count(*) FROM due)
  FROM judged
