-- The statements that say which items are due, or when they will be. They change nothing.

-- part: show_due_by_id
-- What claim.sql would take.
:due_by_id
:show_due

-- part: show_due_by_scan
-- What sweep.sql would take.
:due_by_scan
:show_due

-- part: show_due_by_scan_among_heads
:due_among_heads
:show_due

-- part: show_due
-- The columns from which an exporter computes an item's key. Large payloads are left out, since there may be many
-- items.
)
SELECT o.id, o.exporter, o.tenant_key, o.subject_kind, o.subject_ref, o.destination_account, o.mode,
       o.mapping_version, o.identity, o.inserted_at, coalesce(o.order_key, ''), coalesce(o.source, ''),
       due.first_attempt_at IS NULL, -- Item.Untried
       CASE WHEN pg_column_size(o.payload) <= 2000 THEN CASE WHEN octet_length(o.payload::text) <= 8192 THEN o.payload END END
  FROM due
  JOIN weir.outbox o ON o.id = ANY (ARRAY[due.id])
:only_waiting

-- part: lookup
-- The ItemStatus of the given items.
SELECT c.id, c.state, :due_in, c.open AND NOT (true :first_in_line)
  FROM weir.deliveries c
 WHERE c.id = ANY (:ids::bigint[])
   AND c.exporter = :exporter

-- part: others_tried
-- Store.OthersTried. It reads only the oldest open items, since there may be a million. It considers only the first
-- item of each line, because the later items of a run look attempted as soon as they are leased, before they are sent.
SELECT EXISTS (
       SELECT FROM (SELECT c.*
                      FROM weir.deliveries c
                     WHERE (exporter, id) >= (:exporter, :scan_from)
                       AND exporter <= :exporter
                       AND open
                     ORDER BY exporter, id
                     LIMIT 1000) c
        WHERE c.first_attempt_at IS NOT NULL
          AND c.id <> ALL (:ids::bigint[])
          :first_in_line)

-- part: others_tried_among_heads
SELECT EXISTS (
       SELECT FROM weir.deliveries c
        WHERE c.id = ANY (:heads_left::bigint[])
          AND c.state IN ('pending', 'leased')
          AND c.first_attempt_at IS NOT NULL
          AND c.id <> ALL (:ids::bigint[]))

-- part: next_due
-- The ItemStatus of the items that become due next. The condition is written so that only the index of open items fits
-- it.
SELECT c.id, state, :due_in, false
  FROM weir.deliveries c
 WHERE (exporter, id) >= (:exporter, :scan_from)
   AND exporter <= :exporter
   AND open
   AND :due_at >= clock_timestamp() - :since_seconds * interval '1 second'
 ORDER BY :due_at
 LIMIT :limit

-- part: next_due when lines
WITH RECURSIVE :heads
SELECT c.id, state, :due_in, false
  FROM heads CROSS JOIN LATERAL (
       SELECT c.*
         FROM weir.deliveries c
        WHERE exporter = :exporter
          AND open
          AND id >= :from
          AND :due_at >= clock_timestamp() - :since_seconds * interval '1 second'
          AND c.id = heads.id
          :behind_no_head
       OFFSET 0) c
 ORDER BY :due_at
 LIMIT :limit

-- part: next_due when stop_the_line
SELECT c.id, state, :due_in, false
  FROM weir.deliveries c
 WHERE exporter = :exporter
   AND open
   AND id >= :from
   AND :due_at >= clock_timestamp() - :since_seconds * interval '1 second'
   :first_in_line
 ORDER BY :due_at
 LIMIT :limit

-- part: next_due_among_heads
SELECT c.id, state, :due_in, false
  FROM weir.deliveries c
 WHERE c.id = ANY (:heads_left::bigint[])
   AND c.exporter = :exporter
   AND state IN ('pending', 'leased')
   AND :due_at >= clock_timestamp() - :since_seconds * interval '1 second'
 ORDER BY :due_at
 LIMIT :limit

-- part: after
-- The default for statements without the parameter :after, so that they read the heads of all lines.
0

-- part: due_at
CASE state WHEN 'leased' THEN lease_expires_at ELSE next_attempt_at END

-- part: due_in
-- In seconds, and at most a year, because a time.Duration can't hold every difference of timestamps, or infinity.
extract(epoch FROM least(:due_at, clock_timestamp() + interval '1 year') - clock_timestamp())::float8
