-- Returns the rows of a pass that should have a quantity, and says which of them are empty.
--
-- A row is empty if it is inside the filter, its own columns give it NULL or 0, and it was never billed. A row that only
-- lacks its price isn't: weir.find_unpriced reports that.
CREATE OR REPLACE FUNCTION weir.rows_with_quantities(m weir.followed_meters, c weir.comparisons)
 RETURNS TABLE(key text, at timestamp with time zone, value numeric, filled bigint, number_keys bigint, empty boolean)
 LANGUAGE sql
 STABLE
AS $function$
SELECT r.key, r.at, r.value, r.filled, r.number_keys,
       coalesce(r.value, 0) = 0 AND d.key IS NULL AND refunded.key IS NULL
       AND (NOT weir.has_lookup(m.mapping ->> 'value') OR inputs ~ '[nz]' AND inputs NOT IN ( -- an input of its own is NULL or 0
           SELECT DISTINCT inputs FROM weir.compared_rows WHERE pass = c.pass AND value <> 0))
  FROM weir.compared_rows r
  LEFT JOIN weir.row_differences d USING (pass, key, at)
  LEFT JOIN (SELECT DISTINCT key, at FROM weir.usage WHERE meter = m.meter AND value < 0) refunded USING (key, at)
 WHERE pass = c.pass AND inside AND r.at BETWEEN c.rows_from AND c.began_at
   AND NOT EXISTS (SELECT FROM weir.row_notes WHERE (meter, key, note) = (m.meter, r.key, 'moving'))
$function$;
