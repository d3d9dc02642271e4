-- Returns the query of a view, in which the query instead takes the place of a table, also in the views that it reads.
-- NULL if the view doesn't read the table.
CREATE OR REPLACE FUNCTION weir.view_over(view regclass, relation regclass, instead text)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    query   text := rtrim(pg_get_viewdef(view), ';');
    used    record;
    shadow  text;
    shadows text;
BEGIN
    FOR used IN SELECT DISTINCT c.oid::regclass AS id, quote_ident(c.relname) AS name
                  FROM pg_rewrite w
                  JOIN pg_depend d ON d.classid = 'pg_rewrite'::regclass AND d.objid = w.oid AND d.refclassid = 'pg_class'::regclass
                  JOIN pg_class c ON c.oid = d.refobjid AND c.oid <> view AND (c.oid = relation OR c.relkind = 'v')
                 WHERE w.ev_class = view AND w.rulename = '_RETURN' LOOP
        shadow := CASE used.id WHEN relation THEN instead ELSE weir.view_over(used.id, relation, instead) END;
        CONTINUE WHEN shadow IS NULL;
        shadows := concat_ws(', ', shadows, format('%s AS NOT MATERIALIZED (%s)', used.name, shadow));
        -- Without its schema, the name means the WITH query.
        query := regexp_replace(query, '((?:FROM|JOIN|ONLY|,\n) +\(*)' || regexp_replace(used.id::text, '\W', '\\\&', 'g') || '(?=[\s),]|$)',
                                '\1' || replace(used.name, '\', '\\'), 'g');
    END LOOP;
    RETURN 'WITH ' || shadows || ' SELECT * FROM (' || query || ') v';
END
$function$;
