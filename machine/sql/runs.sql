-- The parts that make a claim take a run: the first item of a line, and the items that follow it without a gap.

-- part: runs when lines
-- The CTE due has locked the first item of each line. This CTE lists the items behind each of those twice: all that are
-- open, and those that it can lock and claim. The run is the common prefix of the two lists.
--
-- A run blocks its line for other relays just as a single item does: the line's earliest open item is leased.
, runs AS MATERIALIZED (
    SELECT id, first_attempt_at, 0::bigint AS follows FROM due
     UNION ALL
    SELECT taken.id, NULL, coalesce(h.ids[taken.place - 1], due.id)
      FROM due
     CROSS JOIN LATERAL (
           SELECT h.source, h.order_key, ARRAY(
                  SELECT e.id FROM weir.deliveries e
                   WHERE e.open AND e.exporter = :exporter AND :same_line AND e.id > due.id
                     AND :through_line_index
                   ORDER BY e.id
                   LIMIT greatest(least(:run_length, :run_items / (SELECT count(*) FROM due)) - 1, 0)) AS ids
             FROM weir.deliveries h
            WHERE h.id = due.id AND due.first_attempt_at IS NULL
           OFFSET 0) h
     CROSS JOIN LATERAL (
           SELECT id, row_number() OVER () AS place
             FROM (SELECT f.id FROM weir.deliveries f
                    WHERE f.id = ANY (h.ids)
                      AND f.state = 'pending' AND f.next_attempt_at <= clock_timestamp() AND f.first_attempt_at IS NULL
                    ORDER BY f.id
                      FOR UPDATE OF f SKIP LOCKED) locked) taken
     WHERE taken.id = h.ids[taken.place]
)

-- part: same_line when per_key
-- The condition that e is in the line of h.
e.source = h.source AND e.order_key = h.order_key

-- part: same_line when per_source
e.source = h.source AND e.source <> ''

-- part: locked_items
due

-- part: locked_items when lines
runs due

-- part: follows when lines
-- Item.Follows.
, due.follows
