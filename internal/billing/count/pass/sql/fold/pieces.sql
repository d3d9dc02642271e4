-- A part of fold.sql: makes pieces, each of which lies in one window. Nearly every group is a piece already.
again AS MATERIALIZED ( -- groups whose rows are read again: those of unknown meters, those that a bound tears apart, and levels
    SELECT tenant_key, meter, from_at, bool_or(torn) AS torn
      FROM (SELECT g.tenant_key, g.meter, g.from_at, s.meter IS NULL AS unknown,
                   CASE WHEN s.aggregate = 'time_weighted' THEN g.rows > 1 ELSE g.until <= g.last_at END AS torn
              FROM bounded_groups g
              LEFT JOIN settings s ON s.meter = g.meter AND g.from_at >= s.valid_from AND g.from_at < s.valid_to
             WHERE g.large IS NULL) groups
     WHERE unknown OR torn
     GROUP BY 1, 2, 3
), regrouped AS (
    SELECT r.tenant_key, r.meter, again.from_at, r.dimensions, r.key, count(*) AS rows, sum(r.value) AS value,
           sum(CASE WHEN r.value < 0 THEN -1 ELSE 1 END) AS count, max(r.value) AS max,
           max(ARRAY[extract(epoch FROM r.at), r.recorded, r.value]) AS last, min(r.at) AS first_at, max(r.at) AS last_at
      FROM (TABLE rows
             UNION ALL
            SELECT * FROM (:summed_rows) r
             WHERE :any_summed AND EXISTS (SELECT FROM summed JOIN again USING (tenant_key, meter, from_at))) r
      JOIN again ON (again.tenant_key, again.meter, again.from_at) = (r.tenant_key, r.meter, date_bin(:width, r.at, '2000-01-01Z'))
     WHERE EXISTS (SELECT FROM again) AND NOT :too_large
     GROUP BY 1, 2, 3, 4, 5, CASE WHEN again.torn THEN r.at END, CASE WHEN again.torn THEN div(r.recorded, 1e25) END
), taken_strays AS ( -- whose meter has been configured
    DELETE FROM weir.strays
     WHERE :strays
       AND ctid = ANY (ARRAY(
           SELECT stray.ctid
             FROM weir.strays stray
             JOIN settings s ON stray.meter = s.meter AND stray.from_at >= s.valid_from AND stray.from_at < s.valid_to
            WHERE stray.source = :source
              FOR UPDATE OF stray SKIP LOCKED))
 RETURNING ctid AS place, *
), pieces AS (
    SELECT tenant_key, meter, from_at, dimensions, key, rows, value, count, max, last, first_at, last_at, NULL::timestamptz AS to_at,
           since, until, period_begins, line_begins, send_by
      FROM bounded_groups
      LEFT JOIN again USING (tenant_key, meter, from_at)
     WHERE again.tenant_key IS NULL AND large IS NULL
     UNION ALL
    SELECT piece.*, bounds.*
      FROM (SELECT *, NULL::timestamptz AS to_at FROM regrouped
             UNION ALL
            SELECT tenant_key, meter, from_at, dimensions::jsonb, key, rows, value, count, max,
                   ARRAY[extract(epoch FROM last_at), 0, last], from_at, last_at, to_at
              FROM taken_strays) piece,
           LATERAL (:bounds) bounds
)
