-- Lists the tables whose marks a view reads, with their partitions and children. A top table inherits no row triggers
-- from another one of them. columns are those that the view reads of the table or its parent.
CREATE OR REPLACE FUNCTION weir.tables_behind(view text, mark name)
 RETURNS TABLE(id regclass, name text, top boolean, columns name[])
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
WITH RECURSIVE reads (id, number) AS (
    SELECT to_regclass(format('weir.%I', view))::oid, 0
     UNION
    SELECT d.refobjid, d.refobjsubid
      FROM reads r
      JOIN pg_rewrite w ON w.ev_class = r.id AND w.rulename = '_RETURN'
      JOIN pg_depend d ON d.classid = 'pg_rewrite'::regclass AND d.objid = w.oid AND d.refclassid = 'pg_class'::regclass
), marked (id, columns) AS (
    SELECT r.id, array_agg(a.attname ORDER BY a.attname)
      FROM reads r
      JOIN pg_attribute a ON a.attrelid = r.id AND a.attnum = r.number
     GROUP BY r.id
    HAVING bool_or(a.attname = mark)
     UNION
    SELECT i.inhrelid, m.columns FROM marked m JOIN pg_inherits i ON i.inhparent = m.id
)
SELECT c.oid::regclass, c.oid::regclass::text,
       NOT (c.relispartition AND EXISTS (SELECT FROM pg_inherits WHERE inhrelid = c.oid AND inhparent IN (SELECT id FROM marked))), m.columns
  FROM marked m
  JOIN pg_class c ON c.oid = m.id AND c.relkind IN ('r', 'p')
$function$;
