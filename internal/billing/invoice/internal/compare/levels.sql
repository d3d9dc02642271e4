-- Returns the level that a database's windows give each line of a meter with the aggregate last. These steps follow
-- lines and bounds, which linesSQL defines.
--
-- A line is owed the sum of the levels of the tenants that its customer has at its end, less what the period's earlier
-- lines bill. For example, a customer has 10 seats when its price changes on 15 March:
--
--   first line bills   seats on 31 March   first is owed   second is owed
--   10                 14                  10               4
--    8                 14                   8               6   the 10 came too late, so the second line makes up for it
--   12                 14                  12               2   the 12 was wrong, but the period reaches it anyway
--   12                 10                  10              -2   the first line gives 2 back; addLevels takes -2 for 0
--
-- With three prices in a period, the line in the middle may lack what the first one has too much.

-- 1. Each line's bounds, for each tenant and meter that has levels. A tenant who has moved has them all in its new
-- database. ends_at_new_price says that another line of the same period follows.
level_bounds AS MATERIALIZED (
    SELECT b.*,
           max(b.at) OVER line AS closes,
           bool_or(b.kind = 'price' AND NOT b.opens) OVER line AS ends_at_new_price
      FROM bounds b
     WHERE b.begins < b.ends AND NOT b.moved
       AND EXISTS (SELECT FROM weir.windows w
                    WHERE (w.tenant_key, w.meter) = (b.tenant_key, b.meter) AND w.aggregate = 'last'
                   OFFSET 0)
    WINDOW line AS (PARTITION BY b.n, b.tenant_key, b.meter)

-- 2. Each tenant's level at the line's end, and at the period's end if that is later.
), tenant_levels AS MATERIALIZED (
    SELECT l.n, l.customer, l.tenant_key, l.meter, l.begins, l.ends, l.at AS opens_at, l.closes, l.ends_at_new_price,
           coalesce(l.kind <> 'price', l.whole) AS opens_period,
           v.level, v.newest_window, v.level_is_unknown,
           (v.newest_window).last_at >= CASE WHEN l.kind = 'price' THEN p.begins ELSE l.at END AS has_usage_in_period,
           -- A line may show its whole period, though its price began later.
           (SELECT greatest(l.at, max(e.at))
              FROM weir.edges e
             WHERE e.tenant_key = l.tenant_key AND e.at < l.ends AND e.learnt ? l.meter) AS price_begins,
           f.final_level, f.final_window, f.period_ends
      FROM level_bounds l, weir.period(l.tenant_key, l.meter, l.at) p, LATERAL (
           SELECT sum(s.level) AS level,
                  (array_agg(s.latest) FILTER (WHERE s.newest))[1] AS newest_window,
                  -- It was written off, or retention may have removed a series' level of that time.
                  bool_or((s.latest).written_off IS NOT NULL
                          OR s.level IS NULL AND s.series <> '{"": ""}'
                         AND l.meter IN (SELECT meter FROM weir.past_windows)) AS level_is_unknown
             FROM weir.last_levels(l.tenant_key, l.meter, l.closes, l.closes) s) v, LATERAL (
           SELECT sum(final.level) AS final_level,
                  (array_agg(final.latest) FILTER (WHERE final.newest))[1] AS final_window,
                  max(period_end.at) AS period_ends
             FROM (SELECT coalesce(min(e.at), p.ends) AS at -- p also ends with a part that the provider has dropped
                     FROM weir.edges e
                    WHERE e.tenant_key = l.tenant_key AND e.at > l.closes
                      AND coalesce(e.kinds ->> l.meter, e.kind) = 'period'
                      AND (l.meter = ANY (e.meters)) IS NOT FALSE) period_end,
                  weir.last_levels(l.tenant_key, l.meter, period_end.at, period_end.at) final
            WHERE l.ends_at_new_price) f
     WHERE l.opens

-- 3. The tenants that count for the line, and where their levels go. A tenant counts if it has usage in the period, or
-- if the meter repeats its level. A repeated level goes to whoever pays at the line's start.
-- A level that was sent under earlier settings counts under today's name for its destination.
), counted_levels AS MATERIALIZED (
    SELECT l.*, a.mapping_version,
           next.first_at < l.closes AS window_is_undivided,
           CASE WHEN sent.address <> a.configured AND weir.same_meter(sent.address, a.configured) THEN a.configured
                ELSE sent.address END AS address,
           sent.address ->> 'lane' AS sent_by
      FROM tenant_levels l
      LEFT JOIN LATERAL ( -- the first window that has usage after the line's end
           SELECT w.first_at, w.destination
             FROM weir.windows w
            WHERE w.tenant_key = l.tenant_key AND w.meter = l.meter AND w.aggregate = 'last'
              AND w.from_at > l.closes - interval '1 hour' AND w.last_at >= l.closes
            ORDER BY w.from_at
            LIMIT 1) next ON true,
           LATERAL (
           SELECT CASE WHEN l.has_usage_in_period THEN l.newest_window
                       ELSE jsonb_populate_record(l.newest_window, jsonb_build_object('first_at', l.opens_at)) END
           OFFSET 0) billed (w),
           weir.address(billed.w) a,
           LATERAL (
           SELECT CASE WHEN l.has_usage_in_period THEN a.address ELSE coalesce(next.destination, a.configured) END) sent (address),
           weir.payer(l.tenant_key, $1, l.meter, least(l.closes, l.ends) - interval '1 second') payer,
           LATERAL (
           SELECT (payer.standing NOT IN ('free', 'unknown') AND payer.customer = l.customer) IS NOT FALSE AS customer_pays,
                  l.opens_period AND EXISTS (
                  SELECT FROM weir.audits r
                   WHERE r.kind = 'repeat/' || l.meter AND r.next_at < l.ends AND r.at > l.begins) AS level_is_repeated) fact
     WHERE customer_pays
       AND (l.has_usage_in_period OR next.first_at < l.closes OR level_is_repeated)

-- A tenant whose usage begins under a later price doesn't count for the line, but for the period's final level.
), later_levels AS MATERIALIZED (
    SELECT l.n, l.meter, a.address, l.final_level
      FROM (SELECT * FROM tenant_levels l
             WHERE (final_window).last_at >= closes AND (final_window).written_off IS NULL
               AND NOT EXISTS (SELECT FROM counted_levels c WHERE (c.n, c.tenant_key, c.meter) = (l.n, l.tenant_key, l.meter))
            OFFSET 0) l,
           weir.address(l.final_window) a,
           weir.payer(l.tenant_key, $1, l.meter, l.period_ends - interval '1 second') payer
     WHERE (payer.standing NOT IN ('free', 'unknown') AND payer.customer = l.customer) IS NOT FALSE

-- 4. Their sum for each line. One level that weir can't tell leaves the whole line out. So does one that the
-- lane has had no part in, since its earlier name may have settled it.
), line_levels AS (
    SELECT n, meter, address,
           array_agg(tenant_key ORDER BY tenant_key) AS tenants,
           max(mapping_version) AS mapping_version,
           max(opens_at) AS opens_at,
           max(closes) AS closes,
           max(price_begins) AS price_begins,
           bool_or(ends_at_new_price) AS ends_at_new_price,
           max((newest_window).last_at) AS last_at,
           sum(level) AS level,
           sum(final_level) + (SELECT coalesce(sum(later.final_level), 0) FROM later_levels later
                                WHERE (later.n, later.meter, later.address) = (c.n, c.meter, c.address)) AS final_level
      FROM counted_levels c
     WHERE address ->> 'lane' = $1 AND address ->> 'mode' = $2
     GROUP BY n, meter, address
    HAVING count(level) > 0 AND bool_or(sent_by = $1) AND bool_or(level_is_unknown OR window_is_undivided) IS NOT TRUE

-- 5. Leave out a line that may lack a tenant. Without a history of who pays, only its windows show a tenant who has
-- left the customer, and has never sent the sum. The odd expressions are those of windows_level_idx.
-- Also leave out a line that ends at a new price, unless weir.earlier_lines lists that end for the line's customer. The
-- price may be another customer's, to whom its tenants have moved since.
), complete_lines AS (
    SELECT s.*
      FROM line_levels s
     WHERE NOT EXISTS (
           SELECT FROM weir.windows w
            WHERE hashtext(w.meter || w.destination::text) = hashtext(s.meter || s.address::text)
              AND w.destination = s.address AND w.aggregate || '' = 'last'
              AND w.billed_at IS NULL AND w.last_at >= s.opens_at AND w.last_at < s.closes
              AND w.tenant_key <> ALL (ARRAY(SELECT l.tenant_key FROM lines l WHERE l.n = s.n))
           OFFSET 0)
       AND (NOT s.ends_at_new_price OR EXISTS (
           SELECT FROM weir.earlier_lines(s.tenants, s.meter, s.address ->> 'customer', s.closes) own
            WHERE upper(own.during) = s.closes))

-- 6. What the period is owed up to the line's end, and how much of that its earlier lines have. A line that ends at a
-- new price keeps what it bills, as far as its own level or the period's final one reaches. least and greatest ignore
-- NULL, so the period's last line is owed its level, less all that the earlier lines bill.
), owed AS (
    SELECT s.*,
           least(greatest(s.level, s.final_level),
                 CASE WHEN s.ends_at_new_price THEN weir.billed_level(s.tenants, s.meter, s.address, s.closes) END) AS up_to_end,
           (SELECT coalesce(max(least(weir.billed_level(s.tenants, s.meter, s.address, earlier_end), (
                   SELECT greatest(sum(v.level), s.final_level)
                     FROM (SELECT e.tenant_key -- Some tenants may have left the customer since.
                             FROM weir.edges e
                            WHERE e.at = earlier_end AND e.learnt IS NOT NULL
                              AND e.learnt ->> s.meter = s.address ->> 'customer'
                            UNION
                           SELECT unnest(s.tenants)) t,
                          weir.last_levels(t.tenant_key, s.meter, earlier_end, earlier_end) v
                    WHERE s.ends_at_new_price
                   HAVING count(v.level) > 0))), 0)
              FROM weir.earlier_lines(s.tenants, s.meter, s.address ->> 'customer', s.price_begins) earlier,
                   upper(earlier.during) earlier_end) AS on_earlier_lines
      FROM complete_lines s
)
SELECT tenants[1], address, mapping_version, greatest(opens_at, last_at), n, meter, last_at, true,
       up_to_end - on_earlier_lines
  FROM owed
