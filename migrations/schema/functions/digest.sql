-- Returns SQL for a hash of the columns that a view reads of a table, without the mark. No time zone changes the hash.
CREATE OR REPLACE FUNCTION weir.digest(view text, relation regclass)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    RETURN (SELECT format('hash_record_extended(ROW(%s ROW(%s)::text), 0)', string_agg(format('%I,', attname), '' ORDER BY attname) FILTER (WHERE timed),
                          string_agg(quote_ident(attname), ', ' ORDER BY attname) FILTER (WHERE NOT timed))
              FROM weir.views v
              JOIN pg_attribute ON attrelid = relation AND attnum > 0 AND attname = ANY (v.columns) AND attname <> v.mark
             CROSS JOIN LATERAL (SELECT atttypid = ANY ('{date, timestamp, timestamptz}'::regtype[])) t (timed)
             WHERE v.view = digest.view);
END
$function$;
