-- Records which tables are behind a view.
CREATE OR REPLACE FUNCTION weir.note_tables(view text)
 RETURNS void
 LANGUAGE sql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
WITH behind AS (
    SELECT b.* FROM weir.views v, weir.tables_behind(v.view, v.mark) b WHERE v.view = note_tables.view
), found AS (
    SELECT ARRAY(SELECT id FROM behind ORDER BY 1) AS tables, ARRAY(SELECT name FROM behind WHERE top) AS names,
           ARRAY(SELECT DISTINCT unnest(columns) FROM behind ORDER BY 1) AS columns
)
UPDATE weir.views v
   SET tables = f.tables, columns = f.columns,
       writes = coalesce(v.writes, (SELECT sum(pg_stat_get_tuples_updated(t) + pg_stat_get_tuples_deleted(t)) FROM unnest(f.tables) t)),
       names = ARRAY(SELECT unnest(f.names) UNION SELECT n FROM unnest(v.names) n WHERE n <> ALL (v.tables::text[]))
  FROM found f
 WHERE v.view = note_tables.view AND f.tables <> '{}'
   AND NOT (v.tables = f.tables AND v.columns = f.columns AND v.names @> f.names)
$function$;
