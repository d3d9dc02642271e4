-- The statements that save all outcomes of a delivery except an acceptance. They end with the same fence as accept.sql.

-- part: retry
-- T3, or T4 if :max_attempts or the horizon forbids another attempt. Attempts that don't count are undone before those
-- limits are checked: refund (0 or 1) is subtracted from attempts, and undo erases a first attempt that was never sent.
UPDATE weir.deliveries d
   SET state = CASE WHEN :attempts_exhausted OR :horizon_reached THEN 'uncertain' ELSE 'pending' END,
       from_state = 'leased',
       attempts = d.attempts - s.refund,
       first_attempt_at = CASE WHEN s.undo THEN NULL ELSE d.first_attempt_at END,
       mapping_id = CASE WHEN s.undo THEN NULL ELSE d.mapping_id END,
       streamed = CASE WHEN s.undo THEN nullif(d.streamed, true) ELSE d.streamed END, -- see route.go
       next_attempt_at = clock_timestamp() + s.delay * interval '1 second',
       wait_reason = nullif(s.wait_reason, ''),
       wait_key = nullif(s.wait_key, ''),
       lease_owner = NULL,
       lease_expires_at = NULL,
       last_error = CASE WHEN :attempts_exhausted THEN 'attempts exhausted: ' || s.cause
                         WHEN :horizon_reached THEN 'horizon reached: ' || s.cause
                         ELSE s.cause END
  FROM unnest(:ids::bigint[], :tokens::bigint[], :causes::text[], :refunds::integer[], :undos::boolean[], :delays::float8[],
              :wait_reasons::text[], :wait_keys::text[])
       AS s (id, token, cause, refund, undo, delay, wait_reason, wait_key)
 WHERE d.id = ANY (ARRAY[s.id])
   AND d.lease_token = s.token
   AND d.state = 'leased'
   AND :at_home
RETURNING d.id, d.state

-- part: attempts_exhausted
d.attempts - s.refund >= :max_attempts

-- part: horizon_reached
NOT s.undo
AND s.wait_key = '' -- a wait with a key can end at any time, so its delay means nothing
AND clock_timestamp() + s.delay * interval '1 second' > d.first_attempt_at + :horizon_seconds * interval '1 second'

-- part: doubt
-- T4. It stores the time of the last attempt in next_attempt_at, because the provider's records prove nothing until a
-- while after that attempt.
UPDATE weir.deliveries d
   SET state = 'uncertain',
       from_state = 'leased',
       next_attempt_at = clock_timestamp(),
       lease_owner = NULL,
       lease_expires_at = NULL,
       last_error = s.cause
  FROM unnest(:ids::bigint[], :tokens::bigint[], :causes::text[]) AS s (id, token, cause)
 WHERE d.id = ANY (ARRAY[s.id])
   AND d.lease_token = s.token
   AND d.state = 'leased'
   AND :at_home
RETURNING d.id

-- part: reject
-- T5.
UPDATE weir.deliveries d
   SET state = 'rejected',
       from_state = 'leased',
       lease_owner = NULL,
       lease_expires_at = NULL,
       last_error = s.cause
  FROM unnest(:ids::bigint[], :tokens::bigint[], :causes::text[]) AS s (id, token, cause)
 WHERE d.id = ANY (ARRAY[s.id])
   AND d.lease_token = s.token
   AND d.state = 'leased'
   AND :at_home
RETURNING d.id

-- part: quarantine
-- T6. It also undoes the claim: nothing was sent, so the attempt doesn't count, and doesn't start the horizon.
UPDATE weir.deliveries d
   SET state = 'quarantined',
       from_state = 'leased',
       attempts = d.attempts - 1,
       first_attempt_at = CASE WHEN s.first THEN NULL ELSE d.first_attempt_at END,
       mapping_id = CASE WHEN s.first THEN NULL ELSE d.mapping_id END,
       streamed = CASE WHEN s.first THEN nullif(d.streamed, true) ELSE d.streamed END,
       lease_owner = NULL,
       lease_expires_at = NULL,
       quarantine_reason = s.reason,
       last_error = s.cause
  FROM unnest(:ids::bigint[], :tokens::bigint[], :causes::text[], :firsts::boolean[], :reasons::text[])
       AS s (id, token, cause, first, reason)
 WHERE d.id = ANY (ARRAY[s.id])
   AND d.lease_token = s.token
   AND d.state = 'leased'
   AND :at_home
RETURNING d.id

-- part: renew
-- T15.
UPDATE weir.deliveries d
   SET from_state = 'leased',
       lease_expires_at = clock_timestamp() + :lease_seconds * interval '1 second'
  FROM unnest(:ids::bigint[], :tokens::bigint[]) AS s (id, token)
 WHERE d.id = ANY (ARRAY[s.id])
   AND d.lease_token = s.token
   AND d.state = 'leased'
   AND :at_home
RETURNING d.id
