package allowance_test

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/delivery/sums/allowance"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// All readers spend one allowance. Sums run out first, then invoices, and periods last.
func TestReserves(t *testing.T) {
	ctx := t.Context()
	a := allowance.Allowance{DB: relaytest.Pool(t, pgtest.Migrated(t)), Lane: "a", Total: 100, PerHour: 12}
	for i, step := range []struct{ periods, lent, burst, round, spend int }{
		{periods: 100, lent: 80, burst: 70, round: 3, spend: 73},
		{periods: 27, lent: 7, round: 2, spend: 2},
		{periods: 25, lent: 5, spend: 5},
		{periods: 20},
	} {
		if left, err := a.Lender().ForPeriods().Left(ctx); err != nil || left != step.periods {
			t.Errorf("%+v: periods get %d, %v", step, left, err)
		}
		if left, err := a.Lender().Left(ctx); err != nil || left != step.lent {
			t.Errorf("%+v: %d are lent, %v", step, left, err)
		}
		if left, err := a.Burst(ctx); err != nil || left != step.burst {
			t.Errorf("%+v: a burst gets %d, %v", step, left, err)
		}
		if n, left, err := a.Round(ctx, "me", 15*time.Minute); err != nil || left != step.round || n != int64(i+1) {
			t.Errorf("%+v: round %d gets %d, %v", step, n, left, err)
		}
		if err := a.Lender().Spend(ctx, step.spend); err != nil {
			t.Fatal(err)
		}
	}
}

// An allowance that isn't set follows the allotment, and sums take little of it while invoices are compared.
func TestAllotment(t *testing.T) {
	ctx := t.Context()
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.reconcilers (exporter, owner, next_pass_at, reads) VALUES ('a', '', now(), 0)`)
	for _, tt := range []struct {
		total, payments int
		invoices        bool
		limit, hourly   int
	}{
		{limit: 10_000, hourly: 12},
		{invoices: true, payments: 6, limit: 10_000, hourly: 1},
		{invoices: true, payments: 1000, limit: 200_000, hourly: 12},
		{total: 5000, invoices: true, payments: 1000, limit: 5000, hourly: 6},
	} {
		db.Exec(t, `UPDATE weir.reconcilers SET reads = 0, reads_at = now() - interval '1 hour', allotment = $1,
			invoices_at = CASE WHEN $2 THEN now() END`, tt.payments*allowance.PerPayment, tt.invoices)
		a := allowance.Allowance{DB: relaytest.Pool(t, db), Lane: "a", Total: tt.total, PerHour: allowance.LeastPerHour}
		if left, err := a.Lender().ForPeriods().Left(ctx); err != nil || left != tt.limit {
			t.Errorf("%+v: the limit is %d, %v", tt, left, err)
		}
		if _, left, err := a.Round(ctx, "me", time.Hour); err != nil || left != tt.hourly {
			t.Errorf("%+v: sums get %d, %v", tt, left, err)
		}
	}
}
