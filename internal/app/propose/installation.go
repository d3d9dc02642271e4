package propose

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
)

// Installation is what a database has of weir.
type Installation struct {
	Attached []string // the SQL of the attached tables
	ViewSQL  string   // the query of OwnView, or ""

	migrated        bool
	hasOutboxTables bool   // this role can read weir.outbox_tables
	readers         string // the other roles that may read weir.customers
}

const installationSQL = `
SELECT to_regclass('weir.cutovers') IS NOT NULL,
       has_table_privilege(to_regclass('weir.outbox_tables'), 'SELECT') IS TRUE,
       ARRAY(SELECT attrelid::regclass::text
               FROM pg_attribute
               JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
              WHERE attname = 'weir_xact' AND pg_get_expr(adbin, adrelid) = 'pg_current_xact_id()'
                AND EXISTS (SELECT FROM pg_views WHERE schemaname = 'weir' AND starts_with(viewname, 'source_'))),
       coalesce(pg_get_viewdef(to_regclass($1), true), ''),
       (SELECT coalesce(string_agg(DISTINCT grantee::regrole::text, ', '), '')
          FROM pg_class, aclexplode(relacl)
         WHERE oid = to_regclass('weir.customers') AND privilege_type = 'SELECT' AND grantee NOT IN (0, relowner))`

// ReadInstallation also works before weir's schema exists.
func ReadInstallation(ctx context.Context, db fetch.DB) (in Installation, err error) {
	err = fetch.Rows(ctx, db, "look for weir's schema", installationSQL, OwnView).
		One(&in.migrated, &in.hasOutboxTables, &in.Attached, &in.ViewSQL, &in.readers)
	return in, err
}

// Bills reports whether weir bills a meter already.
func (in Installation) Bills(ctx context.Context, db fetch.DB, name string) (bool, error) {
	if !in.migrated {
		return false, nil
	}
	return fetch.Value[bool](ctx, db, "look at the meters", `SELECT weir.bills('', $1, now())`, name)
}

// createViewSQL makes a view that is harmless whatever is granted on it: Postgres can't write through a subquery, and
// only the readers of weir's copy get rows. A relay can't mistake the view for empty, since the statement that copies
// it also reads weir.customers. weir.exposure recognizes the condition.
const createViewSQL = `CREATE VIEW %s WITH (security_barrier) AS
SELECT * FROM (
%s
) payers -- keep the outer query: it makes the view read-only, and hides its rows from other roles
 WHERE has_table_privilege('weir.customers', 'SELECT');
`

// CreateViewSQL returns the statements that create OwnView, or "".
func (in Installation) CreateViewSQL(p *Proposal) string {
	if !p.ByMark || in.ViewSQL != "" || p.viewSQL == "" {
		return ""
	}
	sql := fmt.Sprintf(createViewSQL, OwnView, p.viewSQL)
	if in.readers != "" {
		sql += "GRANT SELECT ON " + OwnView + " TO " + in.readers + ";\n"
	}
	return sql + "\n"
}

// CreateView runs CreateViewSQL.
func (in Installation) CreateView(ctx context.Context, db *connect.Pool, p *Proposal) error {
	sql := in.CreateViewSQL(p)
	if sql == "" {
		return nil
	}
	return pgx.BeginFunc(ctx, db, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, sql, pgx.QueryExecModeSimpleProtocol)
		return err
	})
}
