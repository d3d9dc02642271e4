-- Accept (T2) records that the provider took the items. It returns the ids of those whose claims were still valid.
--
-- To try it, paste it into psql between BEGIN and ROLLBACK, after claim.sql. These are examples of its parameters:
\set ids '''{1, 2, 3}'''
\set tokens '''{1, 1, 1}'''
\set provider_refs '''{ref-1, ref-2, ref-3}'''
-- A relay's statements change nothing in another copy of the database (history.sql). In psql, any copy will do:
\set at_home true
-- This part is longer after a failover or a restore that may have lost commits (history.sql):
\set provider_ref 'nullif(s.provider_ref, '''')'

UPDATE weir.deliveries d
   SET state = 'accepted',
       from_state = 'leased',
       lease_owner = NULL,
       lease_expires_at = NULL,
       accepted_at = clock_timestamp(),
       provider_ref = :provider_ref,
       last_error = NULL,
       open = false,
       -- Flipping fast_path skips the triggers that check an update.
       fast_path = d.fast_path <> (current_setting('weir.always_check', true) IS DISTINCT FROM 'on')
  FROM unnest(:ids::bigint[], :tokens::bigint[], :provider_refs::text[]) AS s (id, token, provider_ref)
 WHERE d.id = ANY (ARRAY[s.id]) -- d.id = s.id, in a form that allows only one plan
   -- The fence: nobody has claimed or settled the item since, and the database is the one in which it was claimed.
   AND d.lease_token = s.token
   AND d.state = 'leased'
   AND :at_home
RETURNING d.id;
