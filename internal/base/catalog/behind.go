// Package catalog has the questions to Postgres' catalogs about views of an application's tables.
package catalog

// Behind returns a query of pg_class for the relations behind a view, with their partitions. view is SQL for its name.
func Behind(view string) string {
	return `
WITH RECURSIVE behind (id) AS (
    SELECT to_regclass(` + view + `)::oid
     UNION
    SELECT n.id
      FROM behind b
     CROSS JOIN LATERAL (
           SELECT d.refobjid
             FROM pg_rewrite w
             JOIN pg_depend d ON d.classid = 'pg_rewrite'::regclass AND d.objid = w.oid AND d.refclassid = 'pg_class'::regclass
            WHERE w.ev_class = b.id
            UNION ALL
           SELECT inhrelid FROM pg_inherits WHERE inhparent = b.id) n (id)
)
SELECT c.* FROM behind b JOIN pg_class c ON c.oid = b.id`
}

// Marked returns a query of the tables behind a view that have a column for the transaction that wrote each row. view
// and column are SQL for their names. The query says of each table whether new rows get that column filled, and whether
// it is indexed.
func Marked(view, column string) string {
	return `
SELECT coalesce(pg_get_expr(d.adbin, d.adrelid) = 'pg_current_xact_id()', b.relispartition AND a.attnotnull) AS filled,
       b.relkind = 'p' OR EXISTS (SELECT FROM pg_index i WHERE i.indrelid = b.oid AND i.indisvalid AND i.indkey[0] = a.attnum) AS indexed
  FROM (` + Behind(view) + `) b
  JOIN pg_attribute a ON a.attrelid = b.oid AND a.attname = ` + column + `
  LEFT JOIN pg_attrdef d ON d.adrelid = b.oid AND d.adnum = a.attnum
 WHERE b.relkind IN ('r', 'p')`
}
