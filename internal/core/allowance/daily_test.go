package allowance_test

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/core/allowance"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// nextDaySQL lets a day pass.
const nextDaySQL = `
UPDATE weir.reconcilers
   SET reads_at = reads_at - interval '24 hours',
       spent = (SELECT jsonb_object_agg((key::date - 1) || substr(key, 11), value) FROM jsonb_each(spent))`

// Daily rounds that take all they get keep an even pace, and leave requests for the invoices at the end of a month.
func TestDailyRoundsLeaveRoomForInvoices(t *testing.T) {
	db := pgtest.Migrated(t)
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	a := allowance.Allowance{DB: relaytest.Pool(t, db), Lane: "a", PerHour: allowance.LeastPerHour, Daily: true}
	for _, tt := range []struct{ payments, othersADay, leastADay int }{
		{0, 120, 90},       // the first month of 200 customers
		{0, 170, 40},       // of 10,000
		{200, 120, 700},    // three meters each
		{5000, 150, 20000}, // four
	} {
		db.Exec(t, `DELETE FROM weir.reconcilers`)
		db.Exec(t, `INSERT INTO weir.reconcilers (exporter, owner, next_pass_at, reads, invoices_at, allotment)
			VALUES ('a', '', now(), 0, now(), $1)`, tt.payments*allowance.PerPayment)
		for day := range 35 {
			must(a.Lender().Spend(ctx, tt.othersADay))
			db.Exec(t, nextDaySQL)
			_, budget, err := a.Round(ctx, "test", time.Hour)
			must(err)
			must(a.Spend(ctx, budget, budget))
			left, err := a.Lender().Left(ctx)
			must(err)
			if budget < tt.leastADay || left < allowance.Least/8 {
				t.Fatalf("%+v, day %d: rounds get %d, and leave %d for invoices", tt, day, budget, left)
			}
		}
	}
}
