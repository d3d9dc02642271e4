-- Merges the items of each window of the lane $4 that began over $3 seconds ago, and whose first item has an id in
-- ($1, $2]. It returns how many items it has removed.
WITH windows AS MATERIALIZED (
    SELECT i.*, o.identity AS first_identity, $3 * interval '1 second' < interval '36 days' AS may_change
      FROM (SELECT *, regexp_match(subject_ref, '^([a-z0-9_]+?)/(.+?)/(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ)/') AS named
              FROM (SELECT * FROM weir.outbox WHERE id > $1 AND id <= $2 OFFSET 0) page -- not by outbox_window_idx
             WHERE exporter = $4 AND subject_kind = 'window' AND subject_ref LIKE '%/1'
               AND NOT payload ? 'feature' -- each attempt may have had another mapping
            OFFSET 0) o, LATERAL (
           SELECT w.*, w AS whole
             FROM weir.windows w
            WHERE (source, tenant_key, meter) = (named[1], o.tenant_key, named[2])
              AND from_at >= named[3]::timestamptz AND from_at < named[3]::timestamptz + interval '1 second'
              AND (aggregate = 'last' OR dimensions::jsonb = coalesce(payload -> 'dimensions', '{}'))
              AND aggregate NOT IN ('max', 'unique') AND revision > 1 AND from_at < now() - $3 * interval '1 second'
           OFFSET 0) w, LATERAL (
           -- Whoever locks the first item has the window. Two relays that each locked a part would both give up.
           SELECT w.whole FROM weir.deliveries WHERE id = o.id AND state = 'confirmed' FOR UPDATE SKIP LOCKED) locked, LATERAL (
           SELECT max(id) AS last, (array_agg(made ORDER BY id DESC))[1] AS made, array_agg(id) AS ids,
                  array_agg(extract(epoch FROM w.billed_at - at) ORDER BY id) AS seconds,
                  array_agg(value ORDER BY id) AS amounts,
                  array_agg(CASE WHEN abs(attempt_delay) <= 32767 THEN attempt_delay::smallint END ORDER BY id) AS attempt_delays,
                  array_agg(CASE WHEN abs(accept_delay) <= 32767 THEN accept_delay::smallint END ORDER BY id) AS accept_delays,
                  min(id) FILTER (WHERE accepted_at > now() - least($3 * interval '1 second', '24 hours')) AS first_recent,
                  min(at) - interval '1 minute' AS since,
                  greatest(max(accepted_at), max(at)) + interval '5 minutes' AS until
             FROM weir.window_items(locked.whole) i, LATERAL (
                  SELECT accepted_at, ceil(date_part('epoch', first_attempt_at - i.at)) AS attempt_delay,
                         ceil(date_part('epoch', accepted_at - i.at)) AS accept_delay
                    FROM weir.deliveries
                   WHERE id = i.id AND state = 'confirmed' AND accepted_at IS NOT NULL
                     FOR UPDATE SKIP LOCKED) d
           HAVING count(*) = w.revision AND min(id) = o.id AND min(value) >= 0
              AND (w.aggregate <> 'last' OR count(DISTINCT at) = count(*))) i
     WHERE seconds[revision] = 0 AND 0 <= ALL (seconds) AND 3600 >= ALL (seconds)
       AND (first_recent < i.last) IS NOT TRUE -- an event can be cancelled for a day
       -- Near the bound of a line, it matters when each item was accepted.
       AND NOT EXISTS (SELECT FROM weir.edges WHERE tenant_key = o.tenant_key AND at BETWEEN i.since AND until OFFSET 0)
       AND NOT EXISTS (SELECT FROM weir.invoice_lines
                        WHERE (exporter, mode, customer) = ($4, o.mode, payload ->> 'customer')
                          AND period_start <= until AND period_end >= i.since
                          AND (period_start >= i.since OR period_end <= until
                               OR (facts ->> 'Model')::bigint = ANY (ids)) -- a carry copies that item
                       OFFSET 0)
       AND NOT EXISTS (SELECT FROM weir.operations WHERE item_id = ANY (ids) OFFSET 0)
       AND NOT EXISTS (SELECT FROM weir.outbox
                        WHERE id = ANY (ids) AND 'weir_' || encode(identity, 'hex') IN (
                              SELECT payload ->> 'cancel' FROM weir.outbox -- by outbox_customer_idx
                               WHERE subject_kind = 'adjustment' AND hashtext('')
                                   = hashtext(CASE WHEN subject_kind = 'adjustment' THEN '' ELSE payload ->> 'customer' END))
                       OFFSET 0)
       AND NOT EXISTS (SELECT FROM weir.cursors WHERE twin IS NOT NULL) -- only the items tell what both have sent
), kept AS (
    INSERT INTO weir.merged_items (id, inserted_at, seconds, amounts, first_identity, attempt_delays, accept_delays)
    SELECT last, made, trim_array(seconds, 1), trim_array(amounts, 1),
           CASE WHEN may_change THEN first_identity END,
           CASE WHEN may_change THEN trim_array(attempt_delays, 1) END,
           CASE WHEN may_change THEN trim_array(accept_delays, 1) END
      FROM windows
     ORDER BY last
), gone AS (
    DELETE FROM weir.deliveries WHERE id = ANY (ARRAY(SELECT unnest(array_remove(ids, last)) FROM windows)) RETURNING id
), intents AS (
    DELETE FROM weir.outbox WHERE id = ANY (ARRAY(TABLE gone))
), former AS (
    DELETE FROM weir.removals
     WHERE id = ANY (ARRAY(SELECT id FROM weir.removals WHERE merged_in IS NOT NULL FOR UPDATE SKIP LOCKED))
), announced AS (
    INSERT INTO weir.removals (removed, merged_in)
    SELECT jsonb_build_object($4, jsonb_build_object('confirmed', count(*))), pg_current_xact_id()
      FROM gone
    HAVING count(*) > 0
)
SELECT count(*) FROM gone
