-- A part of fold.sql: divides the pieces into those whose window the pass may write, and the others, which become strays.
-- Without :locks and :aside, all are writable.
unlocked_windows AS MATERIALIZED (
    SELECT tenant_key, meter, from_at, dimensions
      FROM weir.windows
     WHERE :locks AND source = :source
       AND (tenant_key, meter, from_at, dimensions) IN (SELECT tenant_key, meter, from_at, dimensions FROM located)
       FOR UPDATE SKIP LOCKED
), unwritable AS MATERIALIZED (
    SELECT located.*
      FROM located
      JOIN weir.windows w USING (tenant_key, meter, from_at, dimensions)
     WHERE :locks AND w.source = :source AND NOT :aside
       AND (tenant_key, meter, from_at, dimensions) NOT IN (TABLE unlocked_windows)
     UNION ALL
    SELECT * FROM located WHERE :aside
), writable AS NOT MATERIALIZED (
    SELECT *
      FROM located
     WHERE NOT :aside
       AND (NOT :locks
            OR (tenant_key, meter, from_at, dimensions) NOT IN (SELECT tenant_key, meter, from_at, dimensions FROM unwritable))
)
