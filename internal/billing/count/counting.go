package count

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/asjson"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/balance"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/machine"
)

// Counting is how the counting of raw usage stands.
type Counting struct {
	Meters []string // that are configured
	Cut    int64    // the number of the latest cut of weir.usage
	CutAt  time.Time
	// Uncounted is when the first row of weir.usage was inserted that came after that cut, or nil.
	Uncounted *time.Time
	// Audit is from Audited. Both are nil if there was none in 26 hours.
	Audit   *balance.Result
	Audited *time.Time
	Held    []HeldUsage
	// Open is the transaction that has been writing for longest, or nil. Since is nil if the role may not see it.
	Open *struct {
		PID   int
		Since *time.Time
	}
	// Partitions is how many are kept, and Proved the latest whose rows were counted anew, or nil.
	Partitions int
	Proved     *struct {
		Newest time.Time
		Rows   int64
	}
}

const countingSQL = `
SELECT ARRAY(SELECT DISTINCT meter FROM weir.meters ORDER BY meter) AS meters, c.cut, c.cut_at AS cutat,
       (SELECT inserted_at FROM weir.usage WHERE xact >= pg_snapshot_xmax(c.snapshot) ORDER BY xact LIMIT 1) AS uncounted,
       a.result AS audit, a.at AS audited,
       (` + HeldSQL + `) AS held,
       (SELECT json_build_object('pid', pid, 'since', xact_start)
          FROM pg_stat_activity
         WHERE datname = current_database() AND backend_xid IS NOT NULL
         ORDER BY age(backend_xid) DESC
         LIMIT 1) AS open,
       (SELECT count(*) FROM weir.usage_partitions WHERE lo IS NOT NULL AND emptied_at IS NULL) AS partitions,
       (SELECT json_build_object('newest', newest, 'rows', rows)
          FROM weir.usage_partitions
         WHERE meters IS NOT NULL AND rows > 0 AND isfinite(newest)
         ORDER BY newest DESC
         LIMIT 1) AS proved
  FROM weir.cursors c
  LEFT JOIN weir.audits a ON a.kind = 'usage' AND a.at > now() - interval '26 hours'
 WHERE c.source = 'usage'`

const mostHeld = 20

// ReadCounting reads how the counting stands.
func ReadCounting(ctx context.Context, db machine.DB, p provider.Provider) (Counting, error) {
	return asjson.Row[Counting](ctx, db, "read how far usage is counted", countingSQL, mostHeld, p.InvoiceGrace.Seconds())
}

const testMeterSQL = `SELECT coalesce(min(meter), '') FROM weir.meters WHERE meter = ANY ($1) AND mode = 'test'`

// MeterInTestMode returns the first of some meters that is billed in test mode, or "".
func MeterInTestMode(ctx context.Context, db machine.DB, names []string) (string, error) {
	return fetch.Value[string](ctx, db, "read the meters' modes", testMeterSQL, names)
}
