-- Describes the rows of a pass that are unbilled because their lookup finds nothing, or returns NULL if there are none.
--
-- A stream that has failed also leaves a NULL, but for lack of an input of its own. So a row counts only if it has all
-- its inputs, or the same ones as a row that has a value. A free tenant needs no price.
CREATE OR REPLACE FUNCTION weir.find_unpriced(m weir.followed_meters, c weir.comparisons)
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF NOT weir.has_lookup(m.mapping ->> 'value') THEN
        RETURN NULL;
    END IF;
    IF c.compared_at IS NULL THEN -- no trigger has noted the rows from before an upgrade, or those that since asks for
        INSERT INTO weir.row_notes (meter, key, row_at, note, noted_at)
        SELECT m.meter, key, at, 'unpriced', c.began_at
          FROM weir.compared_rows r
         WHERE pass = c.pass AND inside AND value IS NULL AND seen_at IS NULL
           AND (at < m.upgraded_at OR m.mapping ? 'since')
           AND NOT EXISTS (SELECT FROM weir.row_differences d WHERE (d.pass, d.key) = (r.pass, r.key))
           AND NOT EXISTS (SELECT FROM weir.row_notes n WHERE (n.meter, n.key) = (m.meter, r.key));
    END IF;
    RETURN (
        SELECT jsonb_build_object('rows', count(*) OVER (), 'since', at, 'key', key, 'tenant', left(tenant_key, 255))
          FROM weir.compared_rows r
          JOIN weir.unpriced_rows(m.meter) USING (key, at)
         WHERE pass = c.pass AND inside AND value IS NULL AND tenant_key IS NOT NULL
           AND (inputs !~ '[nz]' -- none of the row's own inputs is NULL or 0
                OR inputs IN (SELECT DISTINCT inputs FROM weir.compared_rows WHERE pass = c.pass AND value <> 0))
           AND NOT EXISTS (SELECT FROM weir.row_differences d WHERE (d.pass, d.key, d.at) = (r.pass, r.key, r.at))
           AND NOT EXISTS (SELECT FROM weir.customers k WHERE k.tenant_key = r.tenant_key AND (NOT paying OR paying IS NULL AND customer IS NULL))
         ORDER BY at, key
         LIMIT 1);
END
$function$;
