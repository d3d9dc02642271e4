-- Returns what windows of maxima and of unique keys have to send.
--
-- Such a peak is billed once for each period, series, customer and meter of the provider, whatever the settings call the
-- way there. Those have several windows after a change of price or settings, or if usage comes from several tables, and
-- their totals don't add up. A window belongs to the period of its usage, whatever its own bounds are.
--
-- If that usage lies in two periods, the window couldn't be divided. At a learnt edge it is billed in the later period,
-- which credits what it sends there, and the comparison of invoices reports the doubt. Otherwise, and after a move, it is
-- torn, and gets held.
\set places 'ARRAY(SELECT ctid FROM weir.windows WHERE aggregate IN (''max'', ''unique''))'
WITH events AS MATERIALIZED (
    SELECT DISTINCT m.meter, m.aggregate, coalesce(m.payload ->> 'meter', f.value, m.meter) COLLATE "C" AS event
      FROM weir.meters m
      LEFT JOIN weir.lane_facts f ON (f.exporter, f.fact) = (m.exporter, 'feature ' || (m.payload ->> 'feature'))

-- The names and aggregates under which a meter has been counted. Two meters that one relay sends to one event add up.
-- Otherwise one has replaced the other.
), aliases AS MATERIALIZED (
    SELECT a.meter, array_agg(DISTINCT b.meter) AS meters, count(DISTINCT b.aggregate) > 1 AS aggregates_differ
      FROM events a JOIN events b USING (event)
     WHERE a.meter = b.meter OR (
           SELECT NOT bool_or(f.fact <> 'beside ' || f.value)
             FROM weir.lane_facts f
            WHERE f.fact IN ('beside ' || a.meter, 'beside ' || b.meter) AND f.value IN (a.meter, b.meter))
     GROUP BY a.meter
), due AS MATERIALIZED (
    SELECT w.ctid AS place, w.source, w.tenant_key, w.meter, w.aggregate, w.from_at, w.dimensions, w.revision,
           coalesce(w.first_at, w.from_at) AS first_at, route.ref, route.mapping_version, route.address,
           latest_usage.until AS line_ends, latest_usage.ends AS latest_period_ends,
           coalesce((SELECT meters FROM aliases a WHERE a.meter = w.meter), ARRAY[w.meter]) AS meters,
           (SELECT aggregates_differ FROM aliases a WHERE a.meter = w.meter) AS aggregates_differ
      FROM weir.windows w, weir.address(w) route, weir.period(w.tenant_key, w.meter, w.last_at) latest_usage
     WHERE w.ctid = ANY (:places)

-- What the period still owes for the window's series. first_window tells the series apart.
), debts AS MATERIALIZED (
    SELECT due.*, period.begins, period.ends, debt.*
      FROM due, weir.period(due.tenant_key, due.meter, due.first_at) period, LATERAL (
           WITH learnt_edges AS MATERIALIZED ( -- at the period's two ends
               SELECT *
                 FROM weir.edges e
                WHERE e.tenant_key = due.tenant_key AND e.at IN (period.anchor, period.ends) AND e.learnt ? due.meter
           ), before_drop AS MATERIALIZED ( -- the period's invoice lines, if counting has started again after a dropped part
               SELECT range_agg(during) AS lines
                 FROM learnt_edges, weir.earlier_lines(ARRAY[due.tenant_key], due.meter, due.address ->> 'customer', at)
                WHERE at = period.begins AND kinds ? due.meter
           ), series AS MATERIALIZED ( -- the series' windows in the period
               SELECT w.*, w AS whole, lines,
                      begun >= period.begins AS begun_in_period,
                      begun <@ lines AS begun_before_drop,
                      w.from_at > due.from_at AND w.revision = 0 AND w.next_at IS NOT NULL AND w.written_off IS NULL AS bills_later
                 FROM before_drop, weir.windows w, LATERAL (SELECT coalesce(w.first_at, w.from_at)) first_usage (begun)
                WHERE (w.tenant_key, w.dimensions, w.aggregate) = (due.tenant_key, due.dimensions, due.aggregate)
                  AND w.meter = ANY (due.meters) AND w.aggregate IN ('max', 'unique')
                  AND (w.last_at >= period.begins OR begun <@ lines) AND begun < period.ends
                  AND (SELECT address IS NOT DISTINCT FROM due.address OR weir.same_meter(address, due.address) FROM weir.address(w))
           ), earlier_aggregates AS MATERIALIZED ( -- what they bill in the period, which the peak doesn't come on top of
               SELECT sum(billed) AS billed
                 FROM (SELECT CASE WHEN w.aggregate IN ('max', 'unique') THEN greatest(max(w.total), sum(w.emitted))
                                   ELSE greatest(sum(w.total), 0) END AS billed
                         FROM weir.windows w
                        WHERE due.aggregates_differ
                          AND w.source = ANY (ARRAY(SELECT source FROM weir.cursors) || '{_repeat}')
                          AND w.tenant_key = due.tenant_key AND w.meter = ANY (due.meters)
                          AND w.from_at > period.begins - interval '1 hour' AND w.from_at < due.first_at
                          AND coalesce(w.first_at, w.from_at) >= period.begins AND coalesce(w.first_at, w.from_at) < due.first_at
                          AND w.dimensions = due.dimensions AND w.aggregate NOT IN (due.aggregate, 'last')
                          AND (SELECT weir.same_meter(address, due.address) FROM weir.address(w))
                        GROUP BY w.aggregate) each_aggregate
           ), earlier_windows AS MATERIALIZED ( -- what they have billed: on the lines before the drop, and in this period
               SELECT sum(emitted + coalesce(written_off, 0) - coalesce(sent.off_lines, 0)) FILTER (WHERE begun_before_drop) AS on_lines,
                      sum(coalesce(sent.in_period, 0)
                          + CASE WHEN next_at IS NOT NULL AND last_at < period.ends -- it is about to send
                                 THEN greatest(total - emitted - coalesce(written_off, 0), 0) ELSE 0 END)
                      FILTER (WHERE last_at >= period.begins) AS credit
                 FROM series, LATERAL (
                      SELECT sum(value) FILTER (WHERE at >= period.begins AND at < period.ends) AS in_period,
                             sum(value) FILTER (WHERE NOT at <@ lines) AS off_lines
                        FROM (SELECT at, value FROM weir.window_items(whole)
                               UNION ALL
                              SELECT * FROM jsonb_to_recordset(jsonb_path_query_array(brought, '$.*.items[*]'))
                                         AS (timestamp timestamptz, value numeric)) items) sent
                WHERE NOT begun_in_period AND period.anchor IN (SELECT at FROM learnt_edges)
           ), reached AS ( -- the peak of the parts that are billed or open
               SELECT CASE WHEN due.aggregate = 'max' OR count(*) = 1 THEN max(total) FILTER (WHERE begun_in_period OR last_at <@ lines)
                           ELSE (SELECT count(DISTINCT seen.key)
                                   FROM series JOIN weir.seen USING (source, tenant_key, meter, from_at, dimensions)
                                  WHERE begun_in_period AND NOT bills_later OR coalesce(seen.at, last_at) <@ lines) END AS peak
                 FROM series
                WHERE begun_in_period AND NOT bills_later OR begun_before_drop
           ), own_windows AS (
               SELECT bool_or(CASE
                          WHEN revision = 0 AND written_off IS NULL AND (NOT begun_in_period OR last_at >= period.ends)
                           AND (SELECT t.moves > 0 FROM weir.tenants t WHERE t.tenant_key = due.tenant_key) THEN true
                          WHEN begun_in_period
                          THEN last_at >= period.ends AND NOT EXISTS (SELECT FROM learnt_edges WHERE at = period.ends)
                          ELSE (billed_at >= period.begins OR period.assumed AND to_at = 'infinity' AND written_off IS NULL)
                               AND NOT EXISTS (SELECT FROM learnt_edges WHERE at = period.anchor) END) AS torn,
                      min(ARRAY[meter, source, from_at::text]) AS first_window,
                      bool_or(from_at > due.from_at AND revision > 0) AS later_one_has_sent,
                      sum(emitted + coalesce(written_off, 0)) FILTER (WHERE begun_in_period) AS settled
                 FROM series
                WHERE last_at >= period.begins
           )
           SELECT torn, first_window, later_one_has_sent,
                  greatest(greatest(peak - CASE WHEN peak > 0 AND billed > 0 THEN least(billed, peak) ELSE 0 END, on_lines) - coalesce(on_lines, 0),
                           -- After a recount, all usage is known.
                           CASE WHEN NOT EXISTS (SELECT FROM learnt_edges WHERE at = period.anchor AND recounted) THEN credit END)
                  - coalesce(credit, 0) - settled AS owed
             FROM own_windows, reached, earlier_windows, earlier_aggregates
           OFFSET 0) debt

-- Periods whose series were told apart by different dimensions: their usage may overlap.
), mixed AS MATERIALIZED (
    SELECT tenant_key, meter, begins
      FROM (SELECT DISTINCT tenant_key, meter, meters, aggregate, begins, ends FROM debts) period
     WHERE (SELECT count(DISTINCT w.names)
              FROM weir.windows w
             WHERE (w.tenant_key, w.aggregate) = (period.tenant_key, period.aggregate)
               AND w.meter = ANY (period.meters) AND w.aggregate IN ('max', 'unique')
               AND w.last_at >= period.begins AND coalesce(w.first_at, w.from_at) < period.ends) > 1

-- Of a series' windows that are due together, each sends what it adds to the earlier ones. Only the latest takes
-- something back.
), running_totals AS (
    SELECT *, CASE WHEN lead(source) OVER series IS NULL THEN owed
                   WHEN NOT later_one_has_sent THEN greatest(owed, 0) END AS so_far
      FROM debts
    WINDOW series AS (PARTITION BY tenant_key, dimensions, begins, first_window ORDER BY from_at, source, meter)
), shares AS MATERIALIZED (
    SELECT *, so_far - coalesce(max(so_far) OVER earlier, 0) AS share
      FROM running_totals
    WINDOW earlier AS (PARTITION BY tenant_key, dimensions, begins, first_window ORDER BY from_at, source, meter
                       ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING)
)
SELECT place::text, share, torn IS TRUE AS torn, (tenant_key, meter, begins) IN (TABLE mixed) AS mixed,
       -- A new price has closed the old one's line. A peak is owed to the period, so the open line takes it. It also takes
       -- the correction of such an item.
       CASE WHEN line_ends < least(latest_period_ends, now()) AND (share > 0 OR share < 0 AND (
                 SELECT (o.payload ->> 'timestamp')::timestamptz > line_ends AND (o.payload ->> 'value')::numeric >= -share
                   FROM weir.identity(shares.tenant_key, 'window', ref || '/' || revision, address ->> 'lane',
                                      address ->> 'account', address ->> 'mode', shares.mapping_version) latest,
                        LATERAL (SELECT payload FROM weir.by_identity(latest)
                                  UNION ALL
                                 SELECT payload FROM weir.packed_by_identity(ARRAY[latest])) o
                  LIMIT 1))
            THEN (SELECT max(e.at)
                    FROM weir.edges e
                   WHERE e.tenant_key = shares.tenant_key AND e.learnt ? shares.meter
                     AND e.at >= line_ends AND e.at < least(latest_period_ends, now())) END AS repriced_at
  FROM shares
