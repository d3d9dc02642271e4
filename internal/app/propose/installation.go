package propose

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Installation is what a database has of weir.
type Installation struct {
	Attached []string // the SQL of the attached tables
	ViewSQL  string   // the query of OwnView, or ""

	migrated        bool
	hasOutboxTables bool // this role can read weir.outbox_tables
}

const installationSQL = `
SELECT to_regclass('weir.cutovers') IS NOT NULL,
       has_table_privilege(to_regclass('weir.outbox_tables'), 'SELECT') IS TRUE,
       ARRAY(SELECT attrelid::regclass::text
               FROM pg_attribute
               JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
              WHERE attname = 'weir_xact' AND pg_get_expr(adbin, adrelid) = 'pg_current_xact_id()'
                AND EXISTS (SELECT FROM pg_views WHERE schemaname = 'weir' AND starts_with(viewname, 'source_'))),
       coalesce(pg_get_viewdef(to_regclass($1), true), '')`

// ReadInstallation also works before weir's schema exists.
func ReadInstallation(ctx context.Context, db fetch.DB) (in Installation, err error) {
	err = fetch.Rows(ctx, db, "look for weir's schema", installationSQL, OwnView).
		One(&in.migrated, &in.hasOutboxTables, &in.Attached, &in.ViewSQL)
	return in, err
}

// Bills reports whether weir bills a meter already.
func (in Installation) Bills(ctx context.Context, db fetch.DB, name string) (bool, error) {
	if !in.migrated {
		return false, nil
	}
	return fetch.Value[bool](ctx, db, "check whether weir already bills the meter", `SELECT weir.bills('', $1, now())`, name)
}
