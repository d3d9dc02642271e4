-- Returns a query that shows the first row of a followed table for which a meter's SQL fails, or NULL if there is none.
--
-- It counts the readings up to the error, and then as many rows. Both scans have the same snapshot, since the function is
-- stable, and the same order, because of its settings.
CREATE OR REPLACE FUNCTION weir.first_unreadable_row(m weir.followed_meters)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "TimeZone" TO 'UTC'
 SET synchronize_seqscans TO 'off'
 SET enable_indexonlyscan TO 'off'
 SET max_parallel_workers_per_gather TO '0'
AS $function$
DECLARE
    readings refcursor;
    reading  record;
    readable bigint := 0;
    place    record;
    named    text;
BEGIN
    PERFORM set_config('TimeZone', m.mapping ->> 'zone', true);
    BEGIN
        OPEN readings NO SCROLL FOR EXECUTE weir.readings_sql(ARRAY[m], m.mapping ->> 'table');
        LOOP
            FETCH readings INTO reading;
            EXIT WHEN NOT FOUND;
            readable := readable + 1;
        END LOOP;
        CLOSE readings;
        RETURN NULL;
    EXCEPTION WHEN OTHERS THEN
        IF NOT weir.is_error_of_a_row(SQLSTATE) THEN
            RAISE;
        END IF;
    END;

    EXECUTE format('SELECT tableoid::regclass AS part, ctid, to_jsonb(t.*) AS data FROM (SELECT tableoid, ctid, * FROM %s OFFSET $1 LIMIT 1) t',
                   m.mapping ->> 'table')
       INTO place USING readable;
    IF place.ctid IS NULL THEN -- the SQL fails without any row
        RETURN NULL;
    END IF;
    -- Like weir.follow_table, it shows no text of a key but an id: that may be an address or a secret.
    SELECT string_agg(format('%I = %L', attname, place.data ->> attname::text), ' AND ' ORDER BY attnum) INTO named
      FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = ANY (indkey)
     WHERE indrelid = place.part AND indisprimary
    HAVING bool_and(attname = 'id' OR atttypid = ANY ('{int2,int4,int8,uuid}'::regtype[]));
    RETURN format('SELECT * FROM %s WHERE %s', place.part, coalesce(named, format('ctid = %L', place.ctid)));
END
$function$;
