-- weir operations and the console list weir.acts, and rows of weir.operations from before that table belong to none.
-- Consecutive rows with the same actor, action and reason, less than a minute apart, came from one command: they become
-- one act.
WITH marked AS (
    SELECT *, ((actor, action, reason) = (lag(actor) OVER w, lag(action) OVER w, lag(reason) OVER w)
               AND at < lag(at) OVER w + interval '1 minute') IS NOT TRUE AS first
      FROM weir.operations
     WHERE act_id IS NULL
    WINDOW w AS (ORDER BY id)
), grouped AS (
    SELECT *, count(*) FILTER (WHERE first) OVER (ORDER BY id) AS command FROM marked
), commands AS MATERIALIZED (
    SELECT nextval('weir.acts_id_seq') AS act_id, c.*
      FROM (SELECT command, actor, action, reason, min(at) AS began, max(at) AS ended, count(*) AS items,
                   array_agg(DISTINCT from_state) AS from_states
              FROM grouped
             GROUP BY command, actor, action, reason
             ORDER BY command) c
), moved AS (
    SELECT command, jsonb_object_agg(to_state, items) AS moved
      FROM (SELECT command, to_state, count(*) AS items FROM grouped GROUP BY command, to_state) s
     GROUP BY command
), recorded AS (
    INSERT INTO weir.acts (id, at, action, selection, looked_by, actor, reason, from_states, asked, moved, finished_at)
    OVERRIDING SYSTEM VALUE
    SELECT act_id, began, CASE action WHEN 'reconcile' THEN 'missing' ELSE action END, 'selection not recorded',
           actor, actor, reason, from_states, items, moved, ended
      FROM commands
      JOIN moved USING (command)
)
UPDATE weir.operations o
   SET act_id = c.act_id
  FROM grouped g
  JOIN commands c USING (command)
 WHERE o.id = g.id;
