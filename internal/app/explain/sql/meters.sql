-- Begins a statement with the meters for which the tenants $1 have windows. It steps through the primary key.
WITH RECURSIVE sources (source) AS (
    SELECT min(source) FROM weir.windows
     UNION ALL
    SELECT (SELECT min(w.source) FROM weir.windows w WHERE w.source > s.source) FROM sources s WHERE s.source IS NOT NULL
), steps (source, tenant_key, meter) AS (
    SELECT s.source, t COLLATE "C", '' COLLATE "C" FROM sources s, unnest($1::text[]) t WHERE s.source IS NOT NULL
     UNION ALL
    SELECT s.source, s.tenant_key, (SELECT min(w.meter) FROM weir.windows w WHERE (w.source, w.tenant_key) = (s.source, s.tenant_key) AND w.meter > s.meter)
      FROM steps s
     WHERE s.meter IS NOT NULL
), meters AS MATERIALIZED (
    SELECT * FROM steps WHERE meter <> ''
), latest AS ( -- window of each
    SELECT (SELECT w FROM weir.windows w
             WHERE (w.source, w.tenant_key, w.meter) = (m.source, m.tenant_key, m.meter)
             ORDER BY w.from_at DESC
             LIMIT 1) AS w
      FROM meters m
    OFFSET 0
)
