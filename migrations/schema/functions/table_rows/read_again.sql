-- Records the rows that a meter has set aside unread, in their order.
CREATE OR REPLACE FUNCTION weir.read_again(m weir.followed_meters, reasons text[])
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    waited record;
BEGIN
    FOR waited IN
        WITH taken AS (DELETE FROM weir.waiting_usage
                        WHERE (source, meter) = (m.source, m.meter) AND columns IS NOT NULL AND reason = ANY (reasons) RETURNING *)
        SELECT array_agg(o) FILTER (WHERE was IS NOT NULL) AS olds,
               array_agg(n) FILTER (WHERE data IS NOT NULL) AS news, noted_at, coalesce(usage ->> 'reason', 'usual') AS handling
          FROM taken, LATERAL ( -- a column that is renamed since also gets its new name
               SELECT was || coalesce(jsonb_object_agg(attname, was -> key), '{}') AS o,
                      data || coalesce(jsonb_object_agg(attname, data -> key), '{}') AS n
                 FROM jsonb_each(columns)
                 JOIN pg_attribute ON attrelid = m.relation AND to_jsonb(attnum) = value
                WHERE columns -> '' = to_jsonb(m.relation)) renamed
         GROUP BY noted_at, usage, was IS NULL, data IS NULL
         ORDER BY noted_at
    LOOP
        PERFORM weir.record_rows(m, (m.mapping ->> 'table')::regclass, waited.olds, waited.news, waited.noted_at,
                                 waited.handling);
        IF EXISTS (SELECT FROM weir.waiting_usage
                    WHERE (reason, source, meter, noted_at) = ('locked', m.source, m.meter, waited.noted_at)) THEN
            RAISE lock_not_available;
        END IF;
    END LOOP;
EXCEPTION WHEN lock_not_available THEN -- all go on waiting, in their order
END
$function$;
