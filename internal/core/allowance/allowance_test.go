package allowance_test

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/core/allowance"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// All readers spend one allowance. Borrowers run out first, then old items, and rounds last.
func TestReserves(t *testing.T) {
	ctx := t.Context()
	a := allowance.Allowance{DB: pgtest.Migrated(t).Pool(), Lane: "a", Total: 100, PerHour: 12}
	for i, step := range []struct{ lent, burst, round, spend int }{
		{lent: 80, burst: 90, round: 3, spend: 85},
		{burst: 5, round: 3, spend: 13},
		{round: 2},
	} {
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
