package reconcile

import (
	"context"

	"github.com/weir-relay/weir/machine"
)

// Lender lends a lane's allowance of requests to other readers of the same account.
type Lender struct{ r *Reconciler }

// Lender returns the lender of the reconciler's allowance. The reconciler needn't run.
func (r *Reconciler) Lender() Lender { return Lender{r} }

// enrolSQL makes sure that the lane has its row. A new one leaves the first round due.
const enrolSQL = `
INSERT INTO weir.reconcilers (exporter, owner, passes, next_pass_at, reads)
SELECT $1::text, $2, 0, clock_timestamp(), $3
 WHERE NOT EXISTS (SELECT FROM weir.reconcilers WHERE exporter = $1::text)
    ON CONFLICT (exporter) DO NOTHING`

func (r *Reconciler) enrol(ctx context.Context, db DB) error {
	_, err := db.Exec(ctx, enrolSQL, r.config.Exporter, r.config.Owner, max(1, float64(r.config.RequestsPerHour)*r.config.Interval.Hours()))
	return err
}

// Left returns how many requests others may make. It leaves a fifth of the allowance, rounded up, so that old items are
// still sent and rounds go on. Afterwards the lane has a row in weir.reconcilers.
func (l Lender) Left(ctx context.Context) (int, error) {
	c := &l.r.config
	var spent int
	err := l.r.enrol(ctx, l.r.keeper())
	if err == nil {
		err = l.r.keeper().QueryRow(ctx, `SELECT `+spentSQL+` FROM weir.reconcilers r WHERE r.exporter = $1`, c.Exporter).Scan(&spent)
	}
	return max(0, c.Allowance-(c.Allowance+4)/5-spent), machine.Wrap("read the allowance", err)
}

// Spend deducts requests that were made.
func (l Lender) Spend(ctx context.Context, requests int) error { return l.r.deduct(ctx, requests, 0) }
