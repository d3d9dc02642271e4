-- The parts that make a statement start its search at the lane's bookmark, and the statements that maintain the
-- bookmark. bookmark.go explains what a bookmark is. :epoch and :floor are its fields, and the array parameters :head_…
-- describe its heads, in id order.

-- part: bookmark_holds
-- True if the bookmark is still valid. Postgres evaluates it once, after the statement has taken its snapshot.
(SELECT weir.item_epoch() = :epoch)

-- part: start_of_lane
-- An id below which the lane has no open item.
CASE WHEN :bookmark_holds THEN coalesce((:head_ids::bigint[])[1], :floor) ELSE 0 END

-- part: start_of_line
-- An id below which the line of item c has no open item, provided that the bookmark is valid. If several lines have the
-- same hash, they all get the lowest of their heads.
coalesce((:head_ids::bigint[])[array_position(:head_lines::bigint[], :line_hash)], :floor)

-- part: line_hash
0::bigint

-- part: line_hash when per_key
hashtextextended(c.order_key COLLATE "C", hashtextextended(c.source COLLATE "C", 0))

-- part: line_hash when per_source
hashtextextended(c.source COLLATE "C", 0)

-- part: in_a_line
false

-- part: in_a_line when per_key
c.order_key IS NOT NULL

-- part: in_a_line when per_source
coalesce(c.source, '') <> ''

-- part: in_a_line when stop_the_line
true

-- part: from_start_of_lane when bookmark
AND e.id >= :start_of_lane

-- part: from_start_of_line when bookmark
AND e.id >= CASE WHEN :bookmark_holds THEN :start_of_line ELSE 0 END

-- part: back_to_start_of_line when bookmark
-- If c itself is below the start of its line, it was written while weir's triggers were off. Other items may have been
-- too, so the search then covers the whole line.
AND e.id >= CASE WHEN :bookmark_holds AND c.id >= :start_of_line THEN :start_of_line ELSE 0 END

-- part: in_lane
e.exporter BETWEEN :exporter AND :exporter

-- part: in_lane when bookmark
(e.exporter, e.id) >= (:exporter, :start_of_lane) AND e.exporter <= :exporter

-- part: before_lane
0

-- part: before_lane when bookmark
:start_of_lane - 1

-- part: from_start_of_scan
:from_start_of_lane

-- part: from_start_of_scan when rest
AND e.id >= :heads_end

-- part: before_scan
:before_lane

-- part: before_scan when rest
:heads_end::bigint - 1

-- part: behind_no_head when rest
-- A scan that starts at :heads_end doesn't see earlier items, so the first item that it finds in a line may not be the
-- head.
:first_in_line

-- part: scan_after
:after

-- part: scan_after when bookmark
greatest(:after, :before_lane)

-- part: scan_from
:from

-- part: scan_from when bookmark
greatest(:from, :start_of_lane)

-- part: open_from_bookmark
-- The first open item of each of the bookmark's lines, and up to :limit open items from its floor on. If the bookmark
-- is no longer valid, the result is empty. Otherwise it begins with an extra row that has the id 0.
SELECT c.id, :in_a_line, coalesce(c.source, ''), coalesce(c.order_key, ''), coalesce(:line_hash, 0)
  FROM (SELECT 0 AS id, '' AS source, '' AS order_key
         UNION ALL
        SELECT CASE WHEN h.in_line THEN :first_from_head
                    ELSE (SELECT CASE WHEN e.open THEN e.id END FROM weir.deliveries e WHERE e.id = h.id) END,
               CASE WHEN h.in_line THEN h.source END,
               CASE WHEN h.in_line THEN h.order_key END
          FROM unnest(:head_ids::bigint[], :head_in_line::boolean[], :head_sources::text[], :head_keys::text[])
               AS h (id, in_line, source, order_key)
         UNION ALL
       (SELECT e.id, e.source, e.order_key
          FROM weir.deliveries e
         WHERE e.open AND (e.exporter, e.id) >= (:exporter, :floor) AND e.exporter <= :exporter
         ORDER BY e.exporter, e.id
         LIMIT :limit)
        OFFSET 0) c
 WHERE c.id IS NOT NULL
   AND :bookmark_holds
 ORDER BY c.id

-- part: first_from_head
(SELECT CASE WHEN e.id < :floor THEN e.id END FROM weir.deliveries e
  WHERE e.open AND (e.exporter, e.id) >= (:exporter, h.id) AND e.exporter <= :exporter
  ORDER BY e.exporter, e.id LIMIT 1)

-- part: first_from_head when lines
(SELECT e.id FROM weir.deliveries e
  WHERE e.open AND e.exporter = :exporter AND :same_line AND e.id >= h.id AND e.id < :floor
    AND :through_line_index
  ORDER BY e.id LIMIT 1)

-- part: bookmark_is_right
-- True if the bookmark is valid and hides no open item. This is slow: it reads everything that the bookmark lets other
-- statements skip.
SELECT :bookmark_holds AND NOT EXISTS (
       SELECT FROM (SELECT e.id, e.source, e.order_key
                      FROM weir.deliveries e
                     WHERE e.open AND e.exporter >= :exporter AND (e.exporter, e.id) < (:exporter, :floor)
                     ORDER BY e.exporter, e.id
                    OFFSET 0) c
        WHERE CASE WHEN :in_a_line THEN c.id < :start_of_line ELSE c.id <> ALL (:head_ids::bigint[]) END)
