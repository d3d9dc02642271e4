-- Returns a sentence for each running row whose key isn't among those that its table has. No trigger has seen it go, so
-- weir can only end it now. The sentence has the statement that ends it earlier.
CREATE OR REPLACE FUNCTION weir.describe_vanished_spans(m weir.followed_meters, present text[])
 RETURNS SETOF text
 LANGUAGE sql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "TimeZone" TO 'UTC'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
AS $function$
WITH gone AS (
    SELECT s.key, piece.key AS piece_key, piece.tenant_key, piece.value, piece.dimensions,
           date_trunc('second', greatest(s.seen_at, piece.at) + interval '1 second') AS last_seen,
           row_number() OVER (ORDER BY piece.value DESC, s.key) AS place
      FROM weir.spans s, weir.stored_reading(pieces -> -1) piece
     WHERE s.meter = m.meter AND starts_with(s.key, m.source || ':') AND piece.at < now() AND piece.until > now()
       AND NOT EXISTS (SELECT FROM unnest(present) k WHERE k = s.key)
)
(SELECT format('The row %s of tenant %s was removed from %s without weir''s triggers seeing it, so its size of %s is billed '
               'on the meter %s until now. weir last saw the row at %s. To refund the time after its real end, replace the '
               'time in this statement with that end, and run it: INSERT INTO weir.usage (tenant_key, meter, value, at, '
               'dimensions, key) VALUES (%L, %L, 0, %L, %L, %L);',
               key, tenant_key, m.mapping ->> 'table', trim_scale(value), m.meter, last_seen,
               tenant_key, m.meter, last_seen, dimensions, piece_key)
   FROM gone WHERE place <= 20 ORDER BY place)
 UNION ALL
SELECT format('%s more rows were removed from %s in the same way, and are billed until now. This query lists all the removed '
              'rows: SELECT * FROM weir.usage WHERE xact = %L AND meter = %L AND value = 0;',
              count(*), m.mapping ->> 'table', pg_current_xact_id(), m.meter)
  FROM gone WHERE place > 20 HAVING count(*) > 0
$function$;
