-- Returns the query of a view, changed so that it drops no row for one cause, also in the views whose marks it passes on.
-- NULL if that changes nothing. The causes:
--
--   partner  an inner join with a table or view. A join in a subquery belongs to a filter or a lookup, and stays
--   time     a comparison of the clock with one of the columns, which are those of the table with the mark
CREATE OR REPLACE FUNCTION weir.lenient_view(view regclass, cause text, columns name[])
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
 SET jit TO 'off'
AS $function$
DECLARE
    clock    CONSTANT text := '\m(now|(clock|statement|transaction)_timestamp)\(\)|\m(CURRENT_TIMESTAMP|CURRENT_DATE|LOCALTIMESTAMP)\M(\(\d\))?';
    original CONSTANT text := rtrim(pg_get_viewdef(view), ';');
    query    text := original;
    used     record;
    shadow   text;
    shadows  text;
BEGIN
    IF cause = 'partner' THEN -- the condition on the mark leaves of a full join only the side that has the mark
        query := regexp_replace(query, '\n     JOIN (?=\w+\.|"[^"]*"\.)', E'\n     FULL JOIN ', 'g');
    ELSIF query ~ clock THEN
        SELECT string_agg(CASE WHEN term ~ ' ([<>]=?|=) ' AND regexp_split_to_array(term, '[^\w$]+') && columns::text[]
                               THEN regexp_replace(term, clock, '(\& + interval ''1000 years'')', 'g') ELSE term END, '' ORDER BY n)
          INTO query
          FROM regexp_split_to_table(query, '(?= AND | OR | THEN |\n)') WITH ORDINALITY terms (term, n);
    END IF;
    FOR used IN SELECT DISTINCT c.oid::regclass AS id, quote_ident(c.relname) AS name
                  FROM pg_depend d
                  JOIN LATERAL (SELECT * FROM pg_class WHERE oid = d.refobjid OFFSET 0) c ON c.relkind = 'v' AND c.oid <> view
                  JOIN LATERAL (SELECT * FROM pg_attribute WHERE attrelid = c.oid OFFSET 0) a ON a.atttypid = 'xid8'::regtype
                 WHERE d.classid = 'pg_rewrite'::regclass AND d.refclassid = 'pg_class'::regclass
                   AND d.objid = (SELECT oid FROM pg_rewrite WHERE ev_class = view AND rulename = '_RETURN') LOOP
        shadow := weir.lenient_view(used.id, cause, columns);
        CONTINUE WHEN shadow IS NULL;
        shadows := concat_ws(', ', shadows, format('%s AS NOT MATERIALIZED (%s)', used.name, shadow));
        -- Without its schema, the name means the WITH query.
        query := regexp_replace(query, '((?:FROM|JOIN|,\n) +\(*)' || regexp_replace(used.id::text, '\W', '\\\&', 'g') || '(?=[\s),]|$)',
                                '\1' || replace(used.name, '\', '\\'), 'g');
    END LOOP;
    RETURN CASE WHEN query <> original THEN concat('WITH ' || shadows, ' SELECT * FROM (', query, ') v') END;
END
$function$;
