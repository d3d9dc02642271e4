-- Bills again what the comparison has taken back from a followed table up to a time, and returns that. An empty tenant
-- or key stands for all. The comparison leaves these rows alone from then on.
CREATE OR REPLACE FUNCTION weir.rebill_repeats(name text, tenant text, row_key text, up_to timestamp with time zone)
 RETURNS SETOF weir.repeated_usage
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    m weir.followed_meters;
    t weir.repeated_usage;
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    FOR m IN SELECT * FROM weir.followed_meters WHERE source = name LOOP
        FOR t IN
            UPDATE weir.repeated_usage
               SET rebilled_at = now()
             WHERE (source, meter) = (m.source, m.meter) AND taken_at <= up_to AND rebilled_at IS NULL
               AND tenant IN ('', tenant_key) AND row_key IN ('', key)
         RETURNING *
        LOOP
            PERFORM weir.record_changes(name, NULL, array_agg(r), clock_timestamp(), 'approved')
               FROM weir.difference_readings(m, t.key, t.at, t.tenant_key, t.dimensions, t.value) r;
            INSERT INTO weir.row_notes (meter, key, row_at, note) VALUES (t.meter, t.key, t.at, 'decided');
            RETURN NEXT t;
        END LOOP;
    END LOOP;
END
$function$;
