//go:build linux

package patroni

import (
	"context"
	"fmt"
	"maps"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/wait"
)

// shop is an application. It numbers its sales, and repeats each until it is committed. Sale n is billed to one of three
// customers, as an item with the value n and as raw usage with the same value.
type shop struct {
	t     *testing.T
	db    *pgxpool.Pool
	at    time.Time // of all usage: in an hour that is over, so that its windows are sent all the time
	sales atomic.Int64
}

const sellSQL = `
WITH sold AS (
    INSERT INTO sales VALUES ($1) ON CONFLICT DO NOTHING RETURNING n, 'cus_' || n % 3 AS customer
), used AS (
    INSERT INTO weir.usage (tenant_key, meter, value, at) SELECT customer, 'tokens', n, $2 FROM sold
)
SELECT weir.enqueue(customer, 'sale:' || n, 'test', '1',
                    jsonb_build_object('customer', customer, 'meter', 'sales', 'value', n, 'timestamp', extract(epoch FROM $2::timestamptz)::bigint))
  FROM sold`

// sell commits a sale unless the database has it.
func (s *shop) sell(n int64) {
	var last error
	err := wait.Until(s.t.Context(), pace, func() (bool, error) {
		ctx, cancel := brief(s.t)
		defer cancel()
		_, last = s.db.Exec(ctx, sellSQL, n, s.at)
		return last == nil, nil
	})
	if err != nil {
		s.t.Logf("sale %d: %v", n, last)
	}
}

// open has three producers sell until the result is called.
func (s *shop) open() (shut func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var producers sync.WaitGroup
	for range 3 {
		producers.Go(func() {
			for wait.For(ctx, 200*time.Millisecond) == nil {
				s.sell(s.sales.Add(1))
			}
		})
	}
	s.t.Cleanup(producers.Wait)
	return func() { cancel(); producers.Wait() }
}

// ledger returns what each customer owes on each meter.
func (s *shop) ledger() map[string]int64 {
	sums := map[string]int64{}
	for n := range s.sales.Load() {
		sums[fmt.Sprintf("cus_%d sales", (n+1)%3)] += n + 1
		sums[fmt.Sprintf("cus_%d tokens", (n+1)%3)] += n + 1
	}
	return sums
}

// bill returns Stripe's sums, in the form of the ledger.
func bill(t *testing.T, stripe *sandbox.Sandbox) map[string]int64 {
	sums := map[string]int64{}
	for e := range stripe.Entries() {
		if e.Billed > 0 {
			value, err := strconv.ParseInt(e.Value, 10, 64)
			check(t, err)
			sums[e.Customer+" "+e.Meter] += value * int64(e.Billed)
		}
	}
	return sums
}

// covers returns an error if a sum of the bill is below the ledger's.
func covers(bill, ledger map[string]int64) error {
	for key, owed := range ledger {
		if bill[key] < owed {
			return fmt.Errorf("%s: Stripe has %d of %d", key, bill[key], owed)
		}
	}
	return nil
}

func equal(bill, ledger map[string]int64) error {
	if !maps.Equal(bill, ledger) {
		return fmt.Errorf("Stripe has %v, the ledger %v", bill, ledger)
	}
	return nil
}
