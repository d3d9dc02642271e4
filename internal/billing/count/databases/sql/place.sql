-- Gives tenants a new state, unless theirs has changed since it was read, and has their windows judged again. The caller
-- has locked the cursor.
--
-- The latest window of a shared tenant is held even if it owes nothing, so that a person learns of it. A tenant that is
-- moved both before and after has a move that didn't arrive: all that it has carried is held again.
\set changes '''[{"tenant": "acme", "was": {"state": "unchecked", "moves": 0}, "state": "here"}]'''
WITH changed AS (
    UPDATE weir.tenants t
       SET state = c.state, other = coalesce(c.other, t.other)
      FROM jsonb_to_recordset(:changes::text::jsonb) AS c (tenant text, was jsonb, state text, other text)
     WHERE t.tenant_key = c.tenant
       AND (t.state, t.moves, t.moved_at) IS NOT DISTINCT FROM (c.was ->> 'state', (c.was ->> 'moves')::integer, (c.was ->> 'moved_at')::timestamptz)
 RETURNING t.tenant_key, t.state
)
UPDATE weir.windows
   SET next_at = now(), carried = NULL
 WHERE ctid = ANY (ARRAY(
       SELECT w.ctid
         FROM changed c, LATERAL (
              SELECT ctid, held, next_at, carried, last_at = max(last_at) OVER () AS latest
                FROM weir.windows
               WHERE tenant_key = c.tenant_key AND (aggregate IN ('last', 'max', 'unique') OR aggregate = 'time_weighted')) w
        WHERE CASE c.state WHEN 'here' THEN w.held IS NOT NULL WHEN 'shared' THEN w.next_at IS NOT NULL OR w.latest ELSE w.carried IS NOT NULL END))
