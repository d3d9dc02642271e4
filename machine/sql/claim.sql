-- The claim (T1). Of the given items, it leases those that are due to one relay, and returns what the relay needs to
-- send them.
--
-- As it stands, this file is the claim of an unordered lane. To try it, paste it into psql between BEGIN and ROLLBACK.
-- These are examples of its parameters:
\set exporter '''stripe'''
\set ids '''{1, 2, 3}'''
\set owner '''psql'''
\set lease_seconds 120
\set horizon_seconds 82800
\set token_step 1
-- A relay's statements change nothing in another copy of the database (history.sql). In psql, any copy will do:
\set at_home true
-- These parts only matter in an ordered lane (order.sql, runs.sql):
\set first_in_line ''
\set runs ''
\set locked_items due
\set follows ''
-- These only matter if relays have different settings, or if the lane maps features to meters (scope.sql):
\set not_for_others ''
\set note_mapping ''
-- These only matter in a lane to Stripe, which has two routes (route.sql):
\set note_route ''
\set routes ''
-- This one only matters in a lane to a billing provider, whose finished items get packed (scope.sql):
\set repeats_packed ''
-- This one only matters if the transaction has enqueued the items itself (enqueued.sql):
\set wanted_ids :ids
-- This one only matters after a failover or a restore (history.sql):
\set unseen_attempt NULL::timestamptz

-- part: due_by_id
WITH due AS MATERIALIZED (
    SELECT c.id, c.first_attempt_at, c.streamed, c.cleared_at
      FROM weir.deliveries c
     WHERE c.id = ANY (:wanted_ids::bigint[])
       AND c.exporter = :exporter
       :not_for_others
       AND (c.state = 'pending' AND c.next_attempt_at <= clock_timestamp()
            OR c.state = 'leased' AND c.lease_expires_at < clock_timestamp())
       :first_in_line
       AND :at_home
       AND NOT EXISTS (SELECT FROM weir.lane_controls p WHERE p.exporter = :exporter AND p.paused_at IS NOT NULL)
     ORDER BY c.id
-- part: lock_and_lease
       FOR UPDATE OF c SKIP LOCKED -- decides which relay gets an item
) :runs :routes
UPDATE weir.deliveries d
   SET state = 'leased',
       from_state = d.state,
       attempts = d.attempts + 1,
       first_attempt_at = coalesce(d.first_attempt_at, :unseen_attempt, clock_timestamp()),
       lease_owner = :owner,
       :note_mapping
       :note_route
       lease_expires_at = clock_timestamp() + :lease_seconds * interval '1 second',
       lease_token = d.lease_token + :token_step,
       -- Flipping fast_path skips the triggers that check an update. For an expired lease they have to run, since they
       -- record the takeover in weir.attempts.
       fast_path = d.fast_path <> (d.state = 'pending' AND current_setting('weir.always_check', true) IS DISTINCT FROM 'on')
  FROM :locked_items
  JOIN weir.outbox o ON o.id = ANY (ARRAY[due.id]) -- o.id = due.id, in a form that allows only one plan
 WHERE d.id = ANY (ARRAY[due.id])
   -- The fence: check again that the item is due.
   AND (d.state = 'pending' AND d.next_attempt_at <= clock_timestamp()
        OR d.state = 'leased' AND d.lease_expires_at < clock_timestamp())
RETURNING d.id, d.lease_token, d.attempts,
          -- Item.PastHorizon. due has first_attempt_at as it was before this claim.
          coalesce(coalesce(due.first_attempt_at, :unseen_attempt) + :horizon_seconds * interval '1 second'
                   <= clock_timestamp(), false),
          due.first_attempt_at IS NULL AND :unseen_attempt IS NULL, -- Item.FirstAttempt
          clock_timestamp(),                                        -- Item.ClaimedAt
          o.exporter, o.tenant_key, o.subject_kind, o.subject_ref, o.destination_account, o.mode,
          o.mapping_version, o.identity, o.payload, coalesce(o.order_key, ''), coalesce(o.source, ''),
          coalesce(o.traceparent, ''), o.inserted_at, o.due_at,
          d.from_state = 'leased',                                  -- Item.TakenOver
          due.first_attempt_at IS NULL,                             -- Item.Untried
          d.cleared_at,
          CASE WHEN starts_with(d.last_error, 'left_to_others') THEN d.last_error ELSE '' END, -- Item.Refusals
          d.streamed,                                               -- Item.Route
          -- Item.Barred: an earlier item with this identity may have been sent.
          coalesce(:repeats_packed
                   (SELECT weir.repeat_reason(o.id, NULL) FROM weir.removed_items r WHERE r.identity = o.identity), '')
          :follows;
