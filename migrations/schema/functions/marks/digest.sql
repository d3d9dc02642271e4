-- Returns SQL for a hash of the columns that a view reads of a table, without the mark. No time zone changes the hash.
CREATE OR REPLACE FUNCTION weir.digest(view text, relation regclass, keyed boolean)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    key int2[];
BEGIN
    IF keyed THEN
        SELECT conkey INTO key FROM pg_constraint WHERE conrelid = relation AND contype = 'p';
        IF NOT FOUND THEN
            RETURN NULL;
        END IF;
    END IF;
    RETURN (SELECT format('hash_record_extended(ROW(%s ROW(%s)::text), 0)', string_agg(format('%I,', attname), '' ORDER BY attname) FILTER (WHERE timed),
                          string_agg(quote_ident(attname), ', ' ORDER BY attname) FILTER (WHERE NOT timed))
              FROM weir.views v
              JOIN pg_attribute ON attrelid = relation AND attnum > 0 AND (attname = ANY (v.columns) OR attnum = ANY (key)) AND attname <> v.mark
             CROSS JOIN LATERAL (SELECT atttypid = ANY ('{date, timestamp, timestamptz}'::regtype[])) t (timed)
             WHERE v.view = digest.view);
END
$function$;
