-- Bills the rows whose lookup finds a tenant by now, as when a deferred foreign key let the parent come later. It marks
-- the others as asked, and looks those up only if told to ask again.
CREATE OR REPLACE FUNCTION weir.find_tenants(again boolean)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
AS $function$
DECLARE
    batch record;
BEGIN
    FOR batch IN
        SELECT source, meter, handling, array_agg(id) AS ids,
               weir.rows_to_keep(m, (m.mapping ->> 'table')::regclass, array_agg(data)) AS rows
          FROM weir.followed_meters m
          JOIN (SELECT *, coalesce(usage ->> 'reason', 'approved') AS handling, row_number() OVER () / 10000 AS portion
                  FROM weir.waiting_usage
                 WHERE reason = 'invalid' AND data IS NOT NULL AND (again OR NOT usage ? 'asked')) w USING (source, meter)
         WHERE weir.is_followed(m)
         GROUP BY source, meter, m.*, m.mapping, handling, portion
    LOOP
        PERFORM weir.announce_change();
        WITH found AS (
            DELETE FROM weir.waiting_usage w USING unnest(batch.ids, batch.rows) r (id, j)
             WHERE w.id = r.id AND j ->> 'weir_known' IS NOT NULL
         RETURNING weir.stored_reading(usage || jsonb_build_object('tenant_key', j -> 'weir_known')) AS r, noted_at)
        SELECT count(weir.record_changes(batch.source, NULL, ARRAY[r], noted_at, batch.handling)) FROM found INTO batch.handling;
        UPDATE weir.waiting_usage SET usage = usage || '{"asked": true}' WHERE id = ANY (batch.ids) AND NOT usage ? 'asked'
           AND NOT batch.rows[1] ? 'weir_locked';
    END LOOP;
END
$function$;
