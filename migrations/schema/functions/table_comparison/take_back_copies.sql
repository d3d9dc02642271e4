-- Takes back the usage of the vanished rows that weir.find_copied_rows has marked. The bill stays with their twins, whose
-- later changes refer to it. Where the twins may be new usage, what is taken back waits for a person.
CREATE OR REPLACE FUNCTION weir.take_back_copies(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    moment constant timestamptz := clock_timestamp();
BEGIN
    PERFORM weir.record_changes(m.source, NULL, array_agg(r), moment, 'approved')
       FROM weir.row_differences d, weir.difference_readings(m, d.key, d.at, d.tenant_key, d.dimensions, d.lacking) r
      WHERE d.pass = c.pass AND d.cause IN ('copied_row', 'maybe_copied')
      GROUP BY d.tenant_key, date_trunc('hour', d.at);
    IF NOT FOUND THEN
        RETURN;
    END IF;

    WITH taken AS (
        DELETE FROM weir.row_differences WHERE pass = c.pass AND cause IN ('copied_row', 'maybe_copied') RETURNING *
    ), noted AS (
        INSERT INTO weir.row_notes (meter, key, row_at, note, noted_at, level)
        SELECT m.meter, key, at, 'copied', moment, -lacking FROM taken
    ), listed AS (
        INSERT INTO weir.repeated_usage (source, meter, key, at, tenant_key, dimensions, value, taken_at)
        SELECT m.source, m.meter, key, at, tenant_key, dimensions, -lacking, moment FROM taken WHERE cause = 'copied_row'
    )
    INSERT INTO weir.waiting_usage (source, meter, reason, usage, noted_at)
    SELECT m.source, m.meter, 'loaded', to_jsonb(r) || '{"cause": "copied"}', moment
      FROM taken t, weir.difference_readings(m, t.key, t.at, t.tenant_key, t.dimensions, -t.lacking) r
     WHERE t.cause = 'maybe_copied';
END
$function$;
