-- A part of fold.sql: adds up the rows by tenant, meter, window, dimensions and key. It is the only step that reads each
-- row, so it computes only what the meters need. Its variables follow from them: see group.go.
--
-- Of two levels with the same time, that of the later pass holds, and within a pass the one that was recorded later.
SELECT r.part, r.tenant_key, r.meter, date_bin(:width, r.at, '2000-01-01Z') AS from_at,
       :dimensions ::jsonb AS dimensions,
       :keys ::text COLLATE "C" AS key,
       :large_row ::jsonb AS large, -- makes a row that exceeds its meter's max_value a group by itself
       count(*) AS rows,
       sum(r.value) AS value,
       CASE WHEN :any_counts THEN sum(CASE WHEN r.value < 0 THEN -1 ELSE 1 END) FILTER (WHERE :counts) END AS count,
       CASE WHEN :any_maxima THEN max(r.value) FILTER (WHERE :maxima) END AS max,
       CASE WHEN :any_lasts THEN max(ARRAY[extract(epoch FROM r.at), r.recorded, r.value]) FILTER (WHERE :lasts) END AS last,
       min(r.at) AS first_at,
       max(r.at) AS last_at,
       count(*) FILTER (WHERE r.is_null) AS nulls
  FROM rows r
 GROUP BY :grouped_by
