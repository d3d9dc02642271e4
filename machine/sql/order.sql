-- The parts that keep the order in an ordered lane. A line is a sequence of open items that must be sent one after the
-- other, and its head is the first of them. The parts that say where a search starts are in bookmark.sql.

-- part: first_in_line when per_key
-- The condition that the item c is the first in its line. An earlier open item blocks the later ones, even if it isn't
-- due yet. The search goes backwards from c, because until the next vacuum, the index entries of a busy line begin with
-- those of settled items.
       AND (c.order_key IS NULL OR (
            SELECT e.id FROM weir.deliveries e
             WHERE e.open
               AND e.exporter = c.exporter
               AND e.source = c.source
               AND e.order_key = c.order_key
               AND e.id < c.id
               :back_to_start_of_line
               AND :through_line_index
             ORDER BY e.id DESC LIMIT 1) IS NULL)

-- part: first_in_line when per_source
       AND (c.source IS NULL OR c.source = '' OR (
            SELECT e.id FROM weir.deliveries e
             WHERE e.open
               AND e.exporter = c.exporter
               AND e.source = c.source
               AND e.source <> ''
               AND e.id < c.id
               :back_to_start_of_line
               AND :through_line_index
             ORDER BY e.id DESC LIMIT 1) IS NULL)

-- part: first_in_line when stop_the_line
-- An item that waits for an operator blocks the lane. Two kinds don't, since they were never in the line: items that
-- were quarantined before any claim (lease_token 0), and duplicates of removed items.
       AND c.id = :head_of_lane
       AND NOT EXISTS (
            SELECT FROM weir.deliveries e
             WHERE e.attention
               AND e.exporter = :exporter
               AND e.lease_token > 0
               AND e.quarantine_reason IS DISTINCT FROM 'removed')

-- part: head_of_lane
-- The item that a lane with stop_the_line sends next. That is the earliest open replacement, since it takes the place
-- of the item that had blocked the lane. If there is no replacement, it is the earliest open item.
           (SELECT coalesce((SELECT p.item_id
                               FROM weir.operations p
                              WHERE p.item_id >= earliest.id AND p.action = 'replace' AND p.to_state = 'pending'
                                AND (SELECT r.open AND r.exporter = :exporter FROM weir.deliveries r WHERE r.id = p.item_id)
                              ORDER BY p.item_id
                              LIMIT 1), earliest.id)
              FROM (SELECT e.id FROM weir.deliveries e
                     WHERE e.open AND :in_lane
                     ORDER BY e.exporter, e.id
                     LIMIT 1) earliest)

-- part: heads when per_key
-- The CTE heads has the first item of each line, in the order of the index, and then the items that are in no line. It
-- starts after the line of the item :after, or after that item itself if it is in no line.
line (source, order_key, id) AS (
    SELECT coalesce(source, ''), coalesce(order_key, ''), NULL::bigint
      FROM (VALUES (1)) start LEFT JOIN weir.deliveries ON id = :after
     WHERE id IS NULL OR NOT (order_key IS NULL)
     UNION ALL
    SELECT n.*
      FROM line
     CROSS JOIN LATERAL (
           SELECT source, order_key, id
             FROM weir.deliveries e
            WHERE exporter = :exporter AND open AND source IS NOT NULL
              AND (source, order_key) > (line.source, line.order_key)
              :from_start_of_scan
              AND :through_line_index
            ORDER BY source, order_key, id
            LIMIT 1) n
), heads AS NOT MATERIALIZED (
    SELECT id FROM line WHERE id IS NOT NULL AND NOT (order_key IS NULL)
     UNION ALL
   (SELECT id
      FROM weir.deliveries
     WHERE open AND order_key IS NULL
       AND (exporter, id) > (:exporter, coalesce((SELECT id FROM weir.deliveries WHERE id = :after AND order_key IS NULL), :before_scan))
       AND exporter <= :exporter
     ORDER BY exporter, id)
)

-- part: heads when per_source
line (source, id) AS (
    SELECT coalesce(source, ''), NULL::bigint
      FROM (VALUES (1)) start LEFT JOIN weir.deliveries ON id = :after
     WHERE id IS NULL OR NOT (coalesce(source, '') = '')
     UNION ALL
    SELECT n.*
      FROM line
     CROSS JOIN LATERAL (
           SELECT source, id
             FROM weir.deliveries e
            WHERE exporter = :exporter AND open AND source <> ''
              AND (source) > (line.source)
              :from_start_of_scan
              AND :through_line_index
            ORDER BY source, id
            LIMIT 1) n
), heads AS NOT MATERIALIZED (
    SELECT id FROM line WHERE id IS NOT NULL AND NOT (coalesce(source, '') = '')
     UNION ALL
   (SELECT id
      FROM weir.deliveries
     WHERE open AND coalesce(source, '') = ''
       AND (exporter, id) > (:exporter, coalesce((SELECT id FROM weir.deliveries WHERE id = :after AND coalesce(source, '') = ''), :before_scan))
       AND exporter <= :exporter
     ORDER BY exporter, id)
)

-- part: successors when per_key
-- The new head of each line in which an item was just settled. :sources and :order_keys are those of the settled items.
SELECT (SELECT e.id FROM weir.deliveries e
         WHERE e.open AND e.exporter = :exporter AND e.source = c.source AND e.order_key = c.order_key
           :from_start_of_line
           AND :through_line_index
         ORDER BY e.id LIMIT 1)
  FROM (SELECT DISTINCT source, order_key FROM unnest(:sources::text[], :order_keys::text[]) AS u (source, order_key)) c
 WHERE c.order_key <> ''

-- part: successors when per_source
SELECT (SELECT e.id FROM weir.deliveries e
         WHERE e.open AND e.exporter = :exporter AND e.source = c.source AND e.source <> ''
           :from_start_of_line
           AND :through_line_index
         ORDER BY e.id LIMIT 1)
  FROM (SELECT DISTINCT source FROM unnest(:sources::text[], :order_keys::text[]) AS u (source, order_key)) c
 WHERE c.source <> ''

-- part: successors when stop_the_line
SELECT :head_of_lane
 WHERE cardinality(:sources::text[]) + cardinality(:order_keys::text[]) > 0

-- part: through_line_index when per_key
-- This condition is always true. Its only purpose is to make Postgres read e through deliveries_order_idx.
--
-- If ANALYZE ran while no item was open, all indexes of open items look empty, and so equally cheap. But with
-- deliveries_open_idx, each line would need a pass through the whole backlog. This condition begins with the predicate
-- of the right index, so Postgres drops it from a plan that uses that index. In any other plan, Postgres adds the
-- estimated cost of :costly for each row.
(e.order_key IS NOT NULL OR e.source IS NOT NULL OR :costly)

-- part: through_line_index when per_source
-- The same for deliveries_source_idx.
(e.source <> '' OR :costly)

-- part: costly
-- A subquery that looks expensive to the planner. It never runs.
(SELECT count(*) FROM generate_series(1, 10000) WHERE e.id > 0) < 0
