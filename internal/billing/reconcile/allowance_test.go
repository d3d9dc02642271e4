package reconcile_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/machine"
)

// asksAfter are records that call a function before each request for sums.
type asksAfter struct {
	reconcile.Records
	first func()
}

func (a asksAfter) Summaries(ctx context.Context, q reconcile.SummaryRequest) (map[int64]decimal.Decimal, error) {
	a.first()
	return a.Records.Summaries(ctx, q)
}

// A round that begins while another one asks must find that one's requests spent.
func TestRoundsSpendAhead(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	r.enqueue(usage{customer: "cus_1", meter: "tokens", value: "1"})
	ids, err := r.store.Sweep(t.Context(), machine.Claimer{Exporter: "stripe", Owner: "test"}, 0, 100)
	if err != nil {
		t.Fatal(err)
	}
	r.deliver(ids)
	r.accept(ids)
	var spent int64
	r.config.Records = asksAfter{r.config.Records, func() {
		spent = r.count(`SELECT coalesce(sum(value::bigint), 0)::bigint FROM weir.reconcilers, jsonb_each_text(spent)`)
	}}
	if r.round(); spent != 1 {
		t.Errorf("%d requests were spent during the first one", spent)
	}
}

// Bursts and rounds share one allowance, across restarts. A request counts for 30 days.
func TestOneAllowanceForThirtyDays(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	r.config.Allowance = 20
	spent := func() int64 {
		return r.count(`SELECT sum(value::bigint)::bigint FROM weir.reconcilers, jsonb_each_text(spent)`)
	}
	customers := 0
	burst := func(items, wantCleared int) {
		t.Helper()
		for range items {
			customers++
			r.enqueue(usage{customer: fmt.Sprint("cus_", customers), meter: "tokens", value: "1"})
		}
		r.db.Exec(t, `UPDATE weir.deliveries SET from_state = state, next_attempt_at = now() + interval '1 hour'
			WHERE state = 'pending'`) // as the lane hands them back
		began, cleared := time.Now(), 0
		for clearer := r.clearer(); ; { // a new process; only the items from before began are old
			done, err := clearer.Clear(t.Context(), r.store, machine.Age{Memory: time.Since(began)})
			if cleared += done.Cleared; err != nil {
				t.Fatal(err)
			} else if done.Again == 0 || done.Again > time.Minute {
				break
			}
		}
		if cleared != wantCleared {
			t.Fatalf("%d of %d items are cleared, want %d", cleared, items, wantCleared)
		}
		ids, err := r.store.Sweep(t.Context(), machine.Claimer{Exporter: "stripe", Owner: "test"}, 0, 100)
		if err != nil || len(ids) != wantCleared {
			t.Fatalf("%d items are due, %v; want %d", len(ids), err, wantCleared)
		}
		r.deliver(ids)
		r.accept(ids)
	}
	burst(6, 6)
	burst(12, 8) // three tenths are left, and the rounds leave a quarter to invoices and periods
	r.round()
	r.round()
	if n := r.count(`SELECT count(*) FROM weir.deliveries WHERE state = 'confirmed'`); n != 1 || spent() != 15 {
		t.Errorf("rounds have confirmed %d items, and %d requests are spent; want 1 and 15", n, spent())
	}
	age := func(days int) {
		r.db.Exec(t, `UPDATE weir.reconcilers SET spent = jsonb_build_object((now() AT TIME ZONE 'UTC')::date - $1::integer, 20)`, days)
	}
	age(29)
	burst(1, 0)
	age(32)
	burst(2, 7) // with those that have waited
	if spent() != 7 {
		t.Errorf("%d requests are recorded, want only the 7 recent ones", spent())
	}
}
