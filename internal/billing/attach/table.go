package attach

import (
	"context"
	"errors"
	"fmt"
	"regexp"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Queryer is a pgx connection or pool.
type Queryer interface {
	Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error)
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
}

// table is what the catalogs say of a table or view.
type table struct {
	db Queryer // that has it

	name      string // quoted, with its schema
	schema    string // quoted
	plain     string
	kind      string   // as in pg_class.relkind
	citus     bool     // Citus manages it
	followed  bool     // it is in usage.tables
	column    bool     // it has weir_xact,
	filled    bool     // whose default is the transaction
	lacks     []string // privileges of the role for attaching it
	attached  []string // the sources that read its marks
	installed bool     // the database has weir's schema
}

const tableSQL = `
SELECT format('%I.%I', n.nspname, c.relname), quote_ident(n.nspname), c.relname, c.relkind::text,
       EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgfoid = to_regproc('pg_catalog.citus_truncate_trigger')),
       EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND starts_with(tgfoid::regproc::text, 'weir.table_')),
       a.attname IS NOT NULL,
       EXISTS (SELECT FROM pg_attrdef d WHERE d.adrelid = c.oid AND d.adnum = a.attnum AND pg_get_expr(d.adbin, d.adrelid) = 'pg_current_xact_id()'),
       array_remove(ARRAY[
           CASE WHEN NOT pg_has_role(c.relowner, 'USAGE') THEN format('it needs to be a member of %s, which owns the table', pg_get_userbyid(c.relowner)) END,
           CASE WHEN NOT has_schema_privilege(to_regnamespace('weir'), 'CREATE') THEN 'it needs CREATE on schema weir' END,
           CASE WHEN NOT has_function_privilege(to_regprocedure('weir.attach_usage(text)'), 'EXECUTE') THEN 'it needs EXECUTE on function weir.attach_usage' END], NULL),
       ARRAY(SELECT DISTINCT substr(v.relname, 8)
               FROM pg_depend d
               JOIN pg_rewrite w ON w.oid = d.objid
               JOIN pg_class v ON v.oid = w.ev_class AND v.relnamespace = to_regnamespace('weir') AND starts_with(v.relname, 'source_')
              WHERE d.classid = 'pg_rewrite'::regclass AND d.refclassid = 'pg_class'::regclass AND d.refobjid = c.oid
                AND d.refobjsubid = a.attnum AND v.oid <> c.oid
              ORDER BY 1),
       to_regclass('weir.views') IS NOT NULL
  FROM pg_class c
  JOIN pg_namespace n ON n.oid = c.relnamespace
  LEFT JOIN pg_attribute a ON a.attrelid = c.oid AND a.attname = 'weir_xact' AND NOT a.attisdropped
 WHERE c.oid = coalesce(to_regclass($1), CASE cardinality(parse_ident($1)) WHEN 1 THEN to_regclass('public.' || $1) END)`

// look reads what the catalogs say of a table.
func look(ctx context.Context, db Queryer, name string) (t table, err error) {
	t.db = db
	err = fetch.Rows(ctx, db, "look at "+name, tableSQL, name).
		One(&t.name, &t.schema, &t.plain, &t.kind, &t.citus, &t.followed,
			&t.column, &t.filled, &t.lacks, &t.attached, &t.installed)
	if errors.Is(err, pgx.ErrNoRows) {
		return t, fmt.Errorf("there is no table %s: write it with its schema, as in public.requests", name)
	}
	return t, err
}

// word matches the names of sources: they need no quotes in SQL. weir.cursors checks the same.
var word = regexp.MustCompile(`^[a-z][a-z0-9_]{0,49}$`)
