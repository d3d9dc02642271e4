package reconcile

import (
	"context"

	"github.com/weir-relay/weir/machine"
)

// Reads is a lane's allowance of requests, for readers other than its reconciler.
type Reads struct{ config Config }

// Reads returns the allowance of the lane that the settings are for.
func (c Config) Reads() Reads { return Reads{c} }

// readsSQL makes the lane's row, and leaves its first round due.
const readsSQL = `
WITH opened AS (
    INSERT INTO weir.reconcilers (exporter, owner, passes, next_pass_at, reads) VALUES ($1, $2, 0, clock_timestamp(), $3) ON CONFLICT DO NOTHING
)
SELECT coalesce((SELECT ` + spentSQL + ` FROM weir.reconcilers r WHERE r.exporter = $1), 0)`

// Left returns how many requests may be made now. Call it before Spend.
func (a Reads) Left(ctx context.Context) (int, error) {
	c, err := a.config.current().withDefaults()
	if err != nil {
		return 0, err
	}
	var spent int
	err = c.DB.QueryRow(ctx, readsSQL, c.Exporter, c.Owner, max(1, float64(c.RequestsPerHour)*c.Interval.Hours())).Scan(&spent)
	return max(0, c.Allowance-spent), machine.Wrap("read the allowance", err)
}

// Spend deducts requests.
func (a Reads) Spend(ctx context.Context, requests int) error {
	_, err := a.config.DB.Exec(ctx, spendSQL, a.config.Exporter, requests, 0)
	return machine.Wrap("deduct requests", err)
}
