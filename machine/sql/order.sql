-- The parts with which an ordered lane keeps its order. A line is the open items that must be sent one after the other.
-- The parts that say where a search starts are in bookmark.sql.

-- part: first_in_line when per_key
-- The condition that the item c is the first in its line. An earlier open item keeps the others back, even if it isn't
-- due yet. The search goes backwards, since the index of a busy line begins with the entries of settled items until a
-- vacuum.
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
-- Items that their producer has quarantined (lease_token 0) were never in the line, nor were repeats of removed items.
       AND c.id = :head_of_lane
       AND NOT EXISTS (
            SELECT FROM weir.deliveries e
             WHERE e.attention
               AND e.exporter = :exporter
               AND e.lease_token > 0
               AND e.quarantine_reason IS DISTINCT FROM 'removed')

-- part: head_of_lane
-- The item that a lane with stop_the_line sends next: the earliest open replacement, since that takes the place of an
-- item at which the line has stopped, or else the earliest open item.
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
-- The first items of all lines, in the order of the index, and then the items that are in no line. It begins after the
-- line of the item :after, or after that item itself if it is in no line.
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
-- The earliest open item of each line that an item has left. :sources and :order_keys are those of the settled items.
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
-- This condition is always true. It makes Postgres read e through the index of the lines, deliveries_order_idx.
--
-- After an ANALYZE while nothing was open, all indexes of open items look empty, and so equally cheap. But through
-- deliveries_open_idx, each line would cost a pass through the whole backlog. The condition begins with the predicate of
-- the right index, so Postgres leaves it out of a plan with that index. In any other plan it counts :costly for each row.
(e.order_key IS NOT NULL OR e.source IS NOT NULL OR :costly)

-- part: through_line_index when per_source
-- The same for deliveries_source_idx.
(e.source <> '' OR :costly)

-- part: costly
-- It is never evaluated. Only its estimated cost matters.
(SELECT count(*) FROM generate_series(1, 10000) WHERE e.id > 0) < 0
