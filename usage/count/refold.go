package count

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// A database may count a tenant's usage before it gets the tenant's edges. This file counts that usage again.

// spannedSQL is the rows %s of the tenant $2 in the spans $3, which divided.sql has returned.
const spannedSQL = `
SELECT NULL::oid AS part, r.tenant_key, r.meter, r.value, r.at, r.dimensions, r.key
  FROM (%s) r
  JOIN jsonb_to_recordset($3::text::jsonb) AS s (meter text, dimensions text, names text[], first_at timestamptz, last_at timestamptz)
    ON r.meter = s.meter AND r.at BETWEEN s.first_at AND s.last_at
 WHERE r.tenant_key = $2 AND (SELECT dimensions FROM weir.series(r.dimensions, s.names)) = s.dimensions`

// refoldedSQL wakes the windows that were held because of a divided one.
const refoldedSQL = `UPDATE weir.windows SET next_at = now() WHERE tenant_key = $1 AND held IS NOT NULL`

// interruptAttachedSQL does for attached tables what interruptSQL does for weir.usage.
const interruptAttachedSQL = `UPDATE weir.cursors SET cut = cut + 1 WHERE source <> 'usage'`

var splitTenantSQL = statement("split", variables{"keep": "0", "edges": "e.tenant_key = $1"})

// refold makes a tenant's windows end at its edges, whether learnt or inserted. Those that have sent nothing are counted
// again from their rows, and sums and counts that have are split. The caller has interrupted counting.
func refold(ctx context.Context, tx pgx.Tx, tenant string) error {
	if _, err := tx.Exec(ctx, interruptAttachedSQL); err != nil {
		return fmt.Errorf("lock the cursors of attached tables: %w", err)
	}
	sources, err := ReadSources(ctx, tx)
	if err != nil {
		return err
	}
	g, err := readGrouping(ctx, tx)
	if err != nil {
		return err
	}
	for _, source := range sources {
		values := g.variables()
		values["source"], values["tenant"], values["rows"] = "$1::text", "$2::text", rowsSQL(source, countedSQL)
		var spans string
		var taken, folded int64
		var skipped bool
		err := tx.QueryRow(ctx, statement("divided", values), source, tenant).Scan(&spans, &taken)
		if err == nil && taken > 0 {
			values["rows"] = fmt.Sprintf(spannedSQL, values["rows"])
			if err = tx.QueryRow(ctx, statement("fold", values), source, tenant, spans).Scan(&folded, nil, &skipped); err == nil {
				_, err = tx.Exec(ctx, refoldedSQL, tenant)
			}
		}
		switch {
		case err != nil:
		case skipped:
			err = errSkipped
		case folded != taken:
			err = errors.New("its rows have changed meanwhile: try again")
		}
		if err != nil {
			return fmt.Errorf("count the tenant's rows of %s again: %w", relation(source), err)
		}
	}
	_, err = tx.Exec(ctx, splitTenantSQL, tenant)
	return machine.Wrap("split the tenant's windows", err)
}

// dividedSQL returns the tenants that have moved, and whose windows wait for refold. Rows that are gone stay gone, so it
// leaves out windows that began more than $1 seconds ago.
const dividedSQL = `
SELECT DISTINCT w.tenant_key
  FROM weir.windows w
  JOIN weir.tenants t USING (tenant_key)
 WHERE w.next_at IS NOT NULL AND w.revision = 0 AND w.rows > 0 AND w.written_off IS NULL AND (t.moved_at IS NOT NULL OR t.state = 'shared')
   AND ($1::float8 = 0 OR w.source <> 'usage' OR w.first_at > now() - $1::float8 * interval '1 second')
   AND w.last_at >= (SELECT until FROM weir.period(t.tenant_key, w.meter, w.first_at))`

// refoldMoved is for the edges that a tenant gets while it is in two databases, or after its move.
func refoldMoved(ctx context.Context, db DB, keep time.Duration) error {
	var tenants []string
	err := reading(ctx, db, func(tx pgx.Tx) (err error) {
		tenants, err = fetch.Values[string](ctx, tx, "find divided windows", dividedSQL, keep.Seconds())
		return err
	})
	for _, tenant := range tenants {
		err = errors.Join(err, interrupting(ctx, db, "", func(tx pgx.Tx) error { return refold(ctx, tx, tenant) }))
	}
	return err
}
