package torture

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/script"
)

// This file has a large customer, whose rows overflow to Stripe's stream while the primary changes. After lost commits,
// weir promises that customer a right sum, and not each record. So the judge leaves it to checkLargeCustomer.

const largeCustomer = "cus_large"

// largeSales are that customer's rows.
type largeSales struct {
	rows      atomic.Uint64
	committed atomic.Int64 // their sum, also of those that a server has lost
}

const largeSalesSQL = `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
SELECT $1::text, gen_random_uuid(), 'live',
       jsonb_build_object('customer', $1::text, 'meter', $2::text, 'value', v::text, 'timestamp', $4::timestamptz)
  FROM unnest($3::bigint[]) v`

// sellMuch commits n rows of the large customer.
func (w *world) sellMuch(ctx context.Context, n int) error {
	dice := rand.New(rand.NewPCG(w.plan.Seed, w.large.rows.Add(uint64(n))))
	values := make([]int64, n)
	for i := range values {
		values[i] = 1 + dice.Int64N(2000)
		w.large.committed.Add(values[i])
	}
	_, err := w.db().Exec(ctx, largeSalesSQL, largeCustomer, meters[0], values, w.arena.calendar.now().Add(-10*time.Minute))
	return err
}

// largeBill returns what the large customer is billed, and how many of its events the stream has taken.
func (w *world) largeBill() (sum int64, streamed int) {
	for e := range w.provider.Entries() {
		if e.Customer == largeCustomer {
			value, _ := strconv.ParseInt(e.Value, 10, 64) // sellMuch wrote it
			sum += value * int64(e.Billed)
			if e.Route == sandbox.RouteStream {
				streamed++
			}
		}
	}
	return sum, streamed
}

// overflow commits rows of the large customer until the stream has taken one of them.
func (w *world) overflow(ctx context.Context) error {
	_, before := w.largeBill()
	return within(ctx, persistence, func() error {
		if err := w.sellMuch(ctx, 30); err != nil {
			return err
		}
		_ = wait.For(ctx, 100*time.Millisecond)
		if _, now := w.largeBill(); now == before {
			return fmt.Errorf("no row of %s takes the stream", largeCustomer)
		}
		return nil
	})
}

// plannedSwitchover shuts the primary down while rows overflow, and promotes a standby that has all commits.
func (w *world) plannedSwitchover(ctx context.Context) error {
	w.weather()
	w.revive()
	primary := w.arena.cluster
	standby, err := w.arena.keep(primary.Standby(ctx, nil))
	if err != nil {
		return err
	}
	return script.InTurn(
		func() error { return w.holds(ctx, primary, standbyStreams) },
		func() error { return w.overflow(ctx) },
		func() error { return w.sellMuch(ctx, 100) },
		primary.ShutDown,
		func() error { return standby.Promote(ctx) },
		func() error { return w.moveTo(ctx, standby) },
		func() error { return w.overflow(ctx) },
		func() error { return within(ctx, persistence, func() error { return w.largeCustomerPays(ctx, true) }) },
	)
}

// largeCustomerPays returns an error unless all its rows are accepted, and it is billed at least what the database has.
// That is also the most if no commit was lost, and otherwise what it has used.
func (w *world) largeCustomerPays(ctx context.Context, lossless bool) error {
	var stored, waiting int64
	err := w.db().QueryRow(ctx, `
SELECT coalesce(sum((payload ->> 'value')::bigint), 0), count(*) FILTER (WHERE state NOT IN ('accepted', 'confirmed'))
  FROM weir.items
 WHERE tenant_key = $1`, largeCustomer).Scan(&stored, &waiting)
	if err != nil {
		return err
	}
	most := w.large.committed.Load()
	if lossless {
		most = stored
	}
	if billed, _ := w.largeBill(); waiting > 0 || billed < stored || billed > most {
		return fmt.Errorf("%s is billed %d, want %d to %d; %d of its rows wait", largeCustomer, billed, stored, most, waiting)
	}
	return nil
}

func (w *world) checkLargeCustomer(ctx context.Context, patience time.Duration) {
	w.failIf(within(ctx, patience, func() error { return w.largeCustomerPays(ctx, false) }))
}
