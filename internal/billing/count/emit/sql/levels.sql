-- Returns the level that windows of last values have to send.
--
-- The provider keeps one level for a customer and meter. So one window sends it for all that are due between two edges:
-- the sum of the tenants' levels, as of the latest window that is due or has sent one, less what the period's earlier
-- invoice lines bill. emit_levels.go chooses those windows.
\set places 'ARRAY(SELECT ctid FROM weir.windows WHERE aggregate = ''last'')'
WITH due AS MATERIALIZED (
    SELECT w.ctid AS place, w.source, w.tenant_key, w.meter, w.from_at, w.last_at, w.rows, w.written_off, route.address,
           period.since AS line_begins, period.until AS line_ends, period.ends AS period_ends
      FROM weir.windows w, weir.address(w) route, weir.period(w.tenant_key, w.meter, w.last_at) period
     WHERE w.ctid = ANY (:places)
)
SELECT due.place::text, next_item.*
  FROM due, LATERAL (
       WITH sent AS MATERIALIZED ( -- to the line so far. An item in the minute before its edge may be there too.
           SELECT max(from_at) AS from_at, max(billed_at) AS stamp,
                  greatest(due.last_at, max(last_at) FILTER (WHERE last_at < due.line_ends)) AS moment,
                  greatest(CASE due.source WHEN '_repeat' THEN due.last_at END,
                           max(last_at) FILTER (WHERE source = '_repeat')) AS vacated, -- see leave.sql
                  (max(ARRAY[extract(epoch FROM billed_at),
                             CASE WHEN revision > 0 AND billed_at >= due.line_begins THEN emitted END]))[2] AS level
             FROM weir.windows
            WHERE hashtext(meter || destination::text) = hashtext(due.meter || due.address::text) AND destination = due.address
              AND aggregate || '' = 'last'
              AND billed_at >= date_trunc('minute', due.line_begins) AND billed_at < due.line_ends
       ), reached AS (
           SELECT sum(CASE (latest).source WHEN '_repeat' THEN 0 ELSE tenants.level END) AS level, max((latest).last_at) AS at,
                  weir.billed_level(array_agg((latest).tenant_key), due.meter, due.address, max(moment)) AS on_earlier_lines
             FROM sent,
                  weir.tenant_levels(due.tenant_key, due.meter, due.address, moment,
                                     CASE moment WHEN vacated THEN moment + interval '1 microsecond' ELSE due.line_ends END) tenants
       ), owed AS MATERIALIZED (
           SELECT at, level - least(on_earlier_lines, greatest(level, 0)) AS level FROM reached

       -- A level that was dated in its period's last minute, before that was known, may be on no line. So it is also sent
       -- with an earlier time, while the invoice can still be a draft.
       ), echo AS (
           SELECT (SELECT last_safe_second
                    WHERE sent.stamp > last_safe_second AND last_safe_second > due.line_begins
                      AND due.line_ends = due.period_ends AND due.line_ends > now() - interval '3 days'
                      AND owed.level IS DISTINCT FROM (
                          SELECT item.value
                            FROM weir.windows w, weir.window_items(w) item
                           WHERE hashtext(meter || destination::text) = hashtext(due.meter || due.address::text)
                             AND destination = due.address AND aggregate || '' = 'last'
                             AND billed_at >= last_safe_second AND item.at = last_safe_second
                           ORDER BY item.id DESC
                           LIMIT 1)) AS at
             FROM sent, owed,
                  LATERAL (SELECT date_trunc('minute', due.line_ends, 'UTC') - interval '1 second') line (last_safe_second)
       )
       SELECT CASE WHEN owed.level = due.written_off THEN NULL
                   WHEN owed.level = sent.level AND due.from_at <= sent.from_at AND echo.at IS NULL THEN NULL
                   -- An empty line bills 0. But only its item tells later passes that a line is vacated.
                   WHEN owed.level = 0 AND due.rows = 0 AND sent.stamp IS NULL AND due.source <> '_repeat' THEN NULL
                   ELSE owed.level END AS level,
              owed.at AS used_at, sent.stamp AS previous_at, echo.at AS echo_at, (owed.level = sent.level) IS TRUE AS unchanged
         FROM sent, owed, echo
       OFFSET 0) next_item
