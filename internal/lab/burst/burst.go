// Package burst tests that what a relay's statements read doesn't depend on the planner's statistics.
//
// Postgres analyzes a table when it sees fit, so a burst of items meets statistics of any earlier moment. Check makes a
// database for each such moment, adds the same items to each, and counts what every statement reads there. It does so
// with the plans that a relay made before the burst and has kept, and with new ones.
package burst

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Probe is the work of one or a few statements.
type Probe struct {
	Name string
	// Run runs them in tx, which is rolled back. It is also called before the burst, and its error is ignored then.
	Run func(ctx context.Context, tx pgx.Tx) error
	// Most is how many pages and index entries they may read together. Defaults to 1,000, which is less than any of the
	// large groups of items.
	Most int
}

const defaultMost = 1000

// Check runs the probes after a burst, on connections with a relay's session parameters. It fails a probe that reads more
// than its Most, or far more with some statistics than with others.
func Check(t *testing.T, parameters map[string]string, moments []Moment, probes []Probe) {
	t.Helper()
	reads := make([]map[string]int, len(probes)) // by the name of the case
	for i := range reads {
		reads[i] = map[string]int{}
	}

	for _, moment := range moments {
		t.Run(moment.name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			db.Exec(t, stopAutovacuumSQL)
			db.Exec(t, moment.before)
			db.Exec(t, vacuumSQL)
			running := pgtest.Open(t, db.URL(), parameters)
			for _, probe := range probes {
				_, _ = measure(t.Context(), running, probe)
			}
			db.Exec(t, returnIDsSQL)
			db.Exec(t, moment.after)

			started := pgtest.Open(t, db.URL(), parameters)
			for i, probe := range probes {
				// The first reader of an index marks the entries of dead rows, whatever its plan.
				_, _ = measure(t.Context(), running, probe)
				for plans, pool := range map[string]*connect.Pool{"kept plans": running, "new plans": started} {
					n, err := measure(t.Context(), pool, probe)
					if err != nil {
						t.Fatalf("%s: %v", probe.Name, err)
					}
					reads[i][moment.name+", "+plans] = n
				}
			}
		})
	}

	for i, probe := range probes {
		judge(t, probe, reads[i])
	}
}

func judge(t *testing.T, probe Probe, reads map[string]int) {
	t.Helper()
	if len(reads) == 0 {
		return
	}
	const slack = 150 // for the depth of indexes, and for their pages of dead entries
	least := slices.Min(slices.Collect(maps.Values(reads)))
	allowed := min(cmp.Or(probe.Most, defaultMost), 2*least+slack)
	var over []string
	for _, name := range slices.Sorted(maps.Keys(reads)) {
		if reads[name] > allowed {
			over = append(over, fmt.Sprintf("%d (%s)", reads[name], name))
		}
	}
	if len(over) > 0 {
		t.Errorf("%s reads %d pages and index entries at best, and may read %d, but reads %s",
			probe.Name, least, allowed, strings.Join(over, ", "))
	}
}

// readsSQL counts the pages and the index entries that the session has read in weir's schema, also in triggers. The
// server resets these numbers only between transactions.
const readsSQL = `
SELECT sum(pg_stat_get_xact_blocks_fetched(oid) + pg_stat_get_xact_tuples_returned(oid))::bigint
  FROM pg_class
 WHERE relnamespace = 'weir'::regnamespace AND relkind IN ('r', 'i')`

// measure returns what a probe reads.
func measure(ctx context.Context, pool *connect.Pool, probe Probe) (int, error) {
	tx, err := pool.Begin(ctx)
	if err != nil {
		return 0, err
	}
	defer tx.Rollback(ctx) //nolint:errcheck // a broken connection fails the next probe
	var before, after int
	if err := tx.QueryRow(ctx, readsSQL).Scan(&before); err != nil {
		return 0, err
	}
	if err := probe.Run(ctx, tx); err != nil {
		return 0, err
	}
	err = tx.QueryRow(ctx, readsSQL).Scan(&after)
	return after - before, err
}
