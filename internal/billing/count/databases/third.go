package databases

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fanout"
)

// This file asks the databases that take no part in a move what they know of its tenant.

// third is such a database.
type third struct {
	Listed
	stay
	edge *time.Time // one of the tenant's edges that it has, and the move lacks
	err  error      // it can't be read
}

// ownEdgesSQL returns the tenant's edges, and whether it has windows that a move carries.
const ownEdgesSQL = `
SELECT ARRAY(SELECT at FROM weir.edges WHERE tenant_key = $1), EXISTS (SELECT FROM weir.windows WHERE tenant_key = $1 AND ` + carriesSQL + `)`

// lackedSQL returns the latest edge that isn't among $3. It leaves out those added before $2, and those that usage can't
// have reached. An edge from before all usage counts, since periods repeat after it.
const lackedSQL = `
SELECT max(at)
  FROM weir.edges
 WHERE tenant_key = $1 AND ($2::timestamptz IS NULL OR added_at >= $2) AND at <= now() + interval '1 hour' AND at <> ALL ($3::timestamptz[])`

// readThirds reads all databases but from and to.
func readThirds(ctx context.Context, tenant string, from, to Listed, all []Listed) (thirds []*third, _ error) {
	edges, used := []time.Time{}, false
	for _, d := range []Listed{from, to} {
		var own []time.Time
		var windows bool
		if err := d.DB.QueryRow(ctx, ownEdgesSQL, tenant).Scan(&own, &windows); err != nil {
			return nil, fanout.Wrap(d.Label, err)
		}
		edges, used = append(edges, own...), used || windows
	}
	for _, d := range all {
		if d.Label != from.Label && d.Label != to.Label {
			thirds = append(thirds, &third{Listed: d})
		}
	}
	fanout.Each(ctx, thirds, fanout.Limits{Within: 10 * time.Second}, func(ctx context.Context, _ int, d *third) error {
		d.err = fanout.Wrap(d.Label, d.read(ctx, tenant, used, edges))
		return nil
	})
	return thirds, nil
}

// read looks for other edges than these, if the move has usage. Edges from before the tenant left a database are stale there.
func (d *third) read(ctx context.Context, tenant string, used bool, edges []time.Time) error {
	stays, err := readStays(ctx, d.DB, staysSQL, []string{tenant})
	if d.stay = stays[tenant]; err != nil || !used {
		return err
	}
	return d.DB.QueryRow(ctx, lackedSQL, tenant, d.leftAt(), edges).Scan(&d.edge)
}
