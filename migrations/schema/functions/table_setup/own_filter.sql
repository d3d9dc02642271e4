-- Returns the conditions of a filter that AND joins and that have no lookup. In doubt it leaves one out.
CREATE OR REPLACE FUNCTION weir.own_filter(sql text)
 RETURNS text
 LANGUAGE plpgsql
 IMMUTABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    token text;
    depth int := 0;
    top   text := ''; -- the last part's tokens outside brackets
    part  text := '';
    parts text[];
BEGIN
    sql := array_to_string(weir.sql_tokens(sql), '');
    IF NOT weir.has_lookup(sql) THEN
        RETURN format(E'(%s\n)', sql);
    END IF;
    FOREACH token IN ARRAY weir.sql_tokens(sql) LOOP
        depth := depth + (lower(token) IN ('(', '[', 'case'))::int - (lower(token) IN (')', ']', 'end'))::int;
        IF depth = 0 AND lower(token) IN ('or', 'select', 'table') THEN
            RETURN 'true';
        ELSIF depth = 0 AND lower(token) = 'and' AND top !~* ' between (?!.* and )' THEN
            parts := parts || part;
            part := '';
            top := '';
        ELSE
            part := part || token;
            top := top || CASE depth WHEN 0 THEN ' ' || token || ' ' ELSE '' END;
        END IF;
    END LOOP;
    RETURN CASE WHEN parts IS NOT NULL THEN (SELECT string_agg(weir.own_filter(p), ' AND ') FROM unnest(parts || part) p)
                WHEN top ~ '^\s*\)\s*$' THEN weir.own_filter(substring(part FROM '\((.*)\)')) ELSE 'true' END;
END
$function$;
