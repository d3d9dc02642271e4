-- Returns the name of a meter, or fails if weir has no such meter. A job that asks weir.bills() about a mistyped name would
-- be told that weir doesn't bill it, and bill it a second time.
CREATE OR REPLACE FUNCTION weir.meter(name text)
 RETURNS text
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    IF NOT EXISTS (SELECT FROM weir.meters WHERE meter = name) THEN
        RAISE EXCEPTION 'weir.meter: weir has no meter %', coalesce(to_json(name)::text, 'NULL')
            USING ERRCODE = 'undefined_object',
                  DETAIL = coalesce('Its meters are ' || (SELECT string_agg(DISTINCT meter, ', ') FROM weir.meters) || '.',
                                    'It has no meters yet.'),
                  HINT = 'Correct the name, or add it to usage.meters and start a relay.';
    END IF;
    RETURN name;
END
$function$;
