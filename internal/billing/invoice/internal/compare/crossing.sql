-- Finds the windows that don't fit their line's bounds. These steps follow lines and bounds, which linesSQL defines.
--
-- For example, a subscription renews at 09:30:07, and weir learns that only at 11:00. By then, the window from 09:00 to
-- 10:00 has sent 60 in one item: 25 from before the renewal and 35 from after it. Both lines equal their items, but one
-- of them bills usage of the other. So the window is returned for both lines, with its total of 60.
--
-- An item that is stamped in a bound's minute, up to the bound, may be on either line. The exception is a provider that
-- cuts exactly at the bound (sharp), if the window has no usage from before it.

-- 1. Windows of up to an hour: those of sums, counts, last values and level × time. weir.cursors lists the sources,
-- with which the windows' primary key begins.
short_windows AS (
    SELECT b.n, b.at, b.kind, found.w
      FROM bounds b, weir.cursors s, LATERAL (
           SELECT w
             FROM weir.windows w, LATERAL (
                  SELECT w.first_at < b.at AND w.last_at >= b.at AS has_usage_on_both_sides,
                         -- A line that begins here gets the window's latest level, which is the right one.
                         b.opens AND w.aggregate = 'last' AS later_level_holds,
                         w.aggregate = 'time_weighted' AND w.from_at < b.at AND w.to_at > b.at AS accrues_on_both_sides,
                         -- It may have an item in or after the bound's minute that wasn't taken back.
                         w.undivided
                         OR w.billed_at >= b.at
                         OR w.revision > 1 AND w.from_at >= date_trunc('minute', b.at, 'UTC') AS may_have_late_item,
                         w.billed_at BETWEEN date_trunc('minute', b.at, 'UTC') AND b.at AS stamped_in_minute,
                         b.sharp AND coalesce(w.first_at, w.from_at) >= b.at AS surely_after,
                         -- The edge is a later one of the line's first minute, as when the subscription before it ends.
                         b.opens AND w.aggregate IN ('sum', 'count')
                         AND least(w.from_at, w.billed_at) >= b.begun_by AS within_the_line,
                         -- Where weir has an edge, levels.sql finds the right level.
                         w.aggregate = 'last' AND b.kind IS NOT NULL AS level_is_known) fact
            WHERE (w.source, w.tenant_key, w.meter) = (s.source, b.tenant_key, b.meter)
              AND w.from_at > b.at - interval '61 minutes' AND w.from_at <= b.at
              AND w.aggregate NOT IN ('max', 'unique')
              AND (has_usage_on_both_sides AND NOT later_level_holds
                   OR accrues_on_both_sides AND may_have_late_item
                   OR stamped_in_minute AND NOT surely_after AND NOT within_the_line AND NOT level_is_known)
           OFFSET 0) found

-- 2. Windows of a maximum or of unique keys, which last for a billing period. They are owed once for the whole period,
-- so a change of price is no bound for them.
), period_windows AS (
    SELECT b.n, b.at, b.kind, found.w
      FROM bounds b, LATERAL (
           SELECT w
             FROM weir.windows w, LATERAL (
                  SELECT w.first_at < b.at AND w.last_at >= b.at AS has_usage_on_both_sides,
                         CASE
                         -- A move has brought other windows, and one of those may have billed this one's usage.
                         WHEN EXISTS (SELECT FROM weir.windows o
                                       WHERE (o.tenant_key, o.meter, o.dimensions) = (w.tenant_key, w.meter, w.dimensions)
                                         AND o.aggregate IN ('max', 'unique') AND o.brought IS NOT NULL)
                         THEN true
                         -- The later period is exact if it was counted again.
                         WHEN b.opens
                         THEN NOT EXISTS (SELECT FROM weir.edges e
                                           WHERE e.tenant_key = b.tenant_key AND e.at = b.at AND e.recounted)
                         -- The earlier period is exact if the window has gained nothing in the later one.
                         ELSE w.billed_at >= b.at OR w.next_at IS NOT NULL END AS may_be_inexact,
                         w.billed_at BETWEEN date_trunc('minute', b.at, 'UTC') AND b.at AS stamped_in_minute,
                         b.sharp AND coalesce(w.first_at, w.from_at) >= b.at AS surely_after) fact
            WHERE (w.tenant_key, w.meter) = (b.tenant_key, b.meter)
              AND w.aggregate IN ('max', 'unique')
              AND b.kind IS DISTINCT FROM 'price'
              AND (has_usage_on_both_sides AND may_be_inexact
                   OR stamped_in_minute AND NOT surely_after)
           OFFSET 0) found

-- 3. The opposite fault: weir began a period where the line has none. A peak of 7 before that time and one of 5 after
-- it are then billed as 12. This returns the windows of each period but the line's first.
), further_periods AS (
    SELECT l.n, found.period_begins AS at, found.w
      FROM lines l, LATERAL (
           SELECT w, p.begins AS period_begins, min(p.begins) OVER (PARTITION BY w.destination) AS first_period_begins
             FROM weir.windows w,
                  weir.period(w.tenant_key, w.meter, greatest(w.first_at, l.begins + interval '1 minute')) p
            WHERE (w.tenant_key, w.meter) = (l.tenant_key, l.meter)
              AND w.aggregate IN ('max', 'unique')
              AND w.last_at >= l.begins + interval '1 minute' AND w.first_at < l.ends
              AND w.total <> 0) found
     WHERE found.period_begins > found.first_period_begins

), misfits AS (
    SELECT n, at, kind, w, true AS crosses_bound FROM short_windows
     UNION ALL
    SELECT n, at, kind, w, true FROM period_windows
     UNION ALL
    SELECT n, at, 'period', w, false FROM further_periods
)
-- A row names its meter only if the fault may yet be repaired. What a sum had sent before the bound's minute is on the
-- right side, and no part of the amount. A flush within that minute dates its item a second before it.
SELECT (m.w).tenant_key, a.address, a.mapping_version, m.at, m.n,
       CASE WHEN waits_to_be_divided OR edge_may_yet_be_learnt THEN (m.w).meter ELSE '' END,
       m.at, m.crosses_bound, abs(coalesce(nullif((m.w).total - sent_before, 0), (m.w).total))::text AS amount
  FROM misfits m, weir.address(m.w) a, LATERAL (
       SELECT (m.w).torn_at IS NOT NULL AS waits_to_be_divided,
              m.kind IS NULL AND m.at > now() - interval '2 hours' AS edge_may_yet_be_learnt,
              (SELECT sum(sent.value)
                 FROM weir.window_items(m.w) i, LATERAL (
                      SELECT i.at, i.value
                       UNION ALL -- what was merged after 36 days, which weir.window_items leaves out
                      SELECT i.at - e.seconds * interval '1 second', e.amount
                        FROM weir.merged_items k, unnest(k.seconds, k.amounts) e (seconds, amount)
                       WHERE (k.id, k.inserted_at) = (i.id, i.made) AND k.first_identity IS NULL) sent
                WHERE (m.w).aggregate IN ('sum', 'count')
                  AND sent.at < date_trunc('minute', m.at, 'UTC') - interval '1 second') AS sent_before) fact
 WHERE a.address ->> 'lane' = $1 AND a.address ->> 'mode' = $2
   AND (m.w).total <> 0
 ORDER BY m.n, m.at, amount
