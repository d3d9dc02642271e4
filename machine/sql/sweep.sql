-- A sweep is the claim of claim.sql, except that it finds its items itself: at most :limit, starting behind the item
-- :after.

-- part: sweep
:due_by_scan
:lock_and_lease

-- part: sweep_among_heads
:due_among_heads
:lock_and_lease

-- part: due_among_heads
-- :heads_left has the ids in Claimer.Heads that the sweep hasn't reached yet.
WITH due AS MATERIALIZED (
    SELECT c.* FROM unnest(:heads_left::bigint[]) AS heads (id) CROSS JOIN LATERAL (
    :due_items
       AND c.exporter = :exporter
       AND c.id = heads.id
       :first_in_line
    OFFSET 0) c
     LIMIT :limit

-- part: due_by_scan
-- The lane and the id are compared as a pair, which only deliveries_open_idx supports. A scan of the primary key would
-- read all settled items too.
WITH due AS MATERIALIZED (
    :due_items
       AND (c.exporter, c.id) > (:exporter, :scan_after)
       AND c.exporter <= :exporter
     ORDER BY c.exporter, c.id
     LIMIT :limit

-- part: due_by_scan when stop_the_line
WITH due AS MATERIALIZED (
    :due_items
       AND c.exporter = :exporter
       :first_in_line
       AND c.id > :after
     LIMIT :limit

-- part: due_by_scan when lines
-- It reads only the first item of each line, since a million others may wait behind it. OFFSET 0 keeps Postgres from
-- reading all open items and looking for each among the heads.
WITH RECURSIVE :heads, due AS MATERIALIZED (
    SELECT c.* FROM heads CROSS JOIN LATERAL (
    :due_items
       AND c.exporter = :exporter
       AND c.id = heads.id
       :behind_no_head
    OFFSET 0) c
     LIMIT :limit

-- part: due_items
    SELECT c.id, c.first_attempt_at
      FROM weir.deliveries c
     WHERE c.open
       :not_for_others
       AND (c.state = 'pending' AND c.next_attempt_at <= clock_timestamp()
            OR c.state = 'leased' AND c.lease_expires_at < clock_timestamp())
       AND :at_home
       AND NOT EXISTS (SELECT FROM weir.lane_controls p WHERE p.exporter = :exporter AND p.paused_at IS NOT NULL)
       -- Skip deliveries without an outbox row. They can't be claimed, and would use up the limit of every sweep.
       AND (SELECT true FROM weir.outbox o WHERE o.id = c.id LIMIT 1)
