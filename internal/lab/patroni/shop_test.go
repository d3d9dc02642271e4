//go:build linux

package patroni

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/wait"
)

// shop is an application. It numbers its sales, and repeats each until it is committed. Each sale is billed twice: as an item,
// and as raw usage. A customer buys for a few seconds, so its window becomes a few items.
type shop struct {
	t     *testing.T
	db    *pgxpool.Pool
	at    time.Time // of all usage: in an hour that is over, so that its windows are sent all the time
	sales atomic.Int64
}

const sellSQL = `
WITH sold AS (
    INSERT INTO sales SELECT generate_series($1::bigint, $3::bigint) ON CONFLICT DO NOTHING RETURNING n, 'cus_' || n / 16 AS customer, 1000000 + n AS value
), used AS (
    INSERT INTO weir.usage (tenant_key, meter, value, at) SELECT customer, 'tokens', value, $2 FROM sold
)
SELECT weir.enqueue(customer, 'sale:' || n, 'test', '1',
                    jsonb_build_object('customer', customer, 'meter', 'sales', 'value', value, 'timestamp', extract(epoch FROM $2::timestamptz)::bigint))
  FROM sold`

// sell commits the next sale.
func (s *shop) sell() {
	n := s.sales.Add(1)
	s.commit(n, n)
}

// commit commits those sales from first to last that the database lacks.
func (s *shop) commit(first, last int64) {
	var refused error
	err := wait.Until(s.t.Context(), pace, func() (bool, error) {
		ctx, cancel := brief(s.t)
		defer cancel()
		_, refused = s.db.Exec(ctx, sellSQL, first, s.at, last)
		return refused == nil, nil
	})
	if err != nil {
		s.t.Logf("sale %d: %v", first, refused)
	}
}

// open has three producers sell until the result is called.
func (s *shop) open() (shut func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var producers sync.WaitGroup
	for range 3 {
		producers.Go(func() {
			for wait.For(ctx, 500*time.Millisecond) == nil {
				s.sell()
			}
		})
	}
	s.t.Cleanup(producers.Wait)
	return func() { cancel(); producers.Wait() }
}

// ledger returns what each customer owes on each meter.
func (s *shop) ledger() map[string]int64 {
	sums := map[string]int64{}
	for n := s.sales.Load(); n > 0; n-- {
		sums[fmt.Sprintf("cus_%d sales", n/16)] += 1_000_000 + n
		sums[fmt.Sprintf("cus_%d tokens", n/16)] += 1_000_000 + n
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

// covers returns an error if a sum of a is below that of b.
func covers(a, b map[string]int64) error {
	for key := range b {
		if a[key] < b[key] {
			return fmt.Errorf("%s: %d is less than %d", key, a[key], b[key])
		}
	}
	return nil
}

func equal(bill, ledger map[string]int64) error {
	if err := covers(bill, ledger); err != nil {
		return fmt.Errorf("Stripe has too little: %w", err)
	}
	if err := covers(ledger, bill); err != nil {
		return fmt.Errorf("Stripe has too much: %w", err)
	}
	return nil
}
