-- Begins a pass that compares a followed meter with its table, and returns its id. It returns NULL if the meter can't
-- be compared, or if another pass is under way or has begun since the one that the caller knows.
CREATE OR REPLACE FUNCTION weir.begin_comparison(name text, meter_name text, last_began timestamp with time zone)
 RETURNS uuid
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    m          weir.followed_meters;
    c          weir.comparisons;
    oldest     timestamptz := now() - interval '89 days'; -- shares and notes are kept a little longer
    dated_from timestamptz; -- the usage of later rows has the time that they have today
    trimmed    timestamptz;
BEGIN
    SELECT * INTO m FROM weir.followed_meters WHERE (source, meter) = (name, meter_name);
    IF NOT FOUND OR weir.comparison_obstacle(m) IS NOT NULL THEN
        RETURN NULL;
    END IF;
    INSERT INTO weir.comparisons (source, meter)
    SELECT name, meter_name WHERE NOT EXISTS (SELECT FROM weir.comparisons WHERE (source, meter) = (name, meter_name))
        ON CONFLICT DO NOTHING;
    SELECT * INTO c FROM weir.comparisons WHERE (source, meter) = (name, meter_name) FOR UPDATE SKIP LOCKED;
    IF NOT FOUND OR c.busy_until > clock_timestamp() OR c.began_at IS DISTINCT FROM last_began THEN
        RETURN NULL;
    END IF;
    DELETE FROM weir.compared_rows WHERE pass = c.pass; -- its relay has died

    dated_from := m.mapped_from;
    IF m.mapping ->> 'kind' = 'span' THEN
        c.rows_from := greatest(m.began, now() - interval '35 days');
    ELSE
        IF (m.earlier #> '{mapping,at}', m.earlier #> '{mapping,zone}') = (m.mapping -> 'at', m.mapping -> 'zone') THEN
            dated_from := m.earlier ->> 'mapped_from';
            IF c.began_at > dated_from THEN -- a pass under those settings knew the ones before them
                dated_from := least(dated_from, c.rows_from);
            END IF;
        END IF;
        SELECT max(newest) INTO trimmed FROM weir.usage_partitions WHERE emptied_at IS NOT NULL;
        c.rows_from := greatest(m.began, dated_from, trimmed + interval '24 hours', oldest);
    END IF;

    UPDATE weir.comparisons
       SET pass = gen_random_uuid(),
           busy_until = clock_timestamp() + interval '2 min',
           began_at = clock_timestamp(),
           settings = weir.settings_digest(m),
           basis = NULL,
           snapshot = pg_current_snapshot(),
           rows_from = c.rows_from,
           read_from = greatest(least(c.rows_from, (c.result #>> '{unpriced,since}')::timestamptz), m.began, oldest),
           rows_read = 0,
           rows_failed = 0
     WHERE (source, meter) = (name, meter_name)
 RETURNING pass INTO c.pass;
    RETURN c.pass;
END
$function$;
