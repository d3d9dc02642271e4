package relay

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication"
)

// The provider hangs on some customers, or refuses them, in whatever way. The others' items don't wait for
// them.
func TestWhateverHappensToSomeCustomers(t *testing.T) {
	pgtest.Long(t)
	refuse := func(o exporter.Outcome) func(context.Context) exporter.Outcome {
		o.Kind = exporter.Retry
		return func(context.Context) exporter.Outcome { return o }
	}
	for name, meet := range map[string]func(context.Context) exporter.Outcome{
		"hang": func(ctx context.Context) exporter.Outcome {
			<-ctx.Done()
			return exporter.Outcome{Kind: exporter.Retry, Health: exporter.NotCalled, Code: "cancelled"}
		},
		"busy":    refuse(exporter.Outcome{Health: exporter.Busy, Cost: machine.Unsent, Code: "lock_timeout"}),
		"refused": refuse(exporter.Outcome{Health: exporter.RateLimited, Cost: machine.Unsent, Code: "rate_limit", After: time.Minute}),
	} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			p := newProvider()
			p.limits.Batch, p.limits.Concurrency, p.limits.Timeout = 1, 16, time.Hour
			r := start(t, db.URL(), poisonedProvider{billingProvider{p}, meet}, func(c *Config) {
				c.Policy = machine.DefaultPolicy()
				c.Policy.Lease = 2 * time.Hour
			})
			r.streams(t)
			insert := func(name string, customers, each int) {
				db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
SELECT $1 || c, 'i' || i, 'test', '1', '{}' FROM generate_series(1, $3::int) i, generate_series(1, $2::int) c`, name, customers, each)
			}
			insert("good", 20, 1)
			eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 20})
			insert("bad", 40, 3) // more than there are calls, and ahead of the others
			insert("other", 40, 5)
			pgtest.Eventually(t, patience, func() error {
				var left int
				err := db.Pool().QueryRow(t.Context(), `
					SELECT count(*) FROM weir.deliveries JOIN weir.outbox USING (id) WHERE open AND tenant_key LIKE 'other%'`).Scan(&left)
				if err == nil && left > 0 {
					err = fmt.Errorf("%d of the others' items wait", left)
				}
				return err
			})
		})
	}
}

// billingProvider has the tenant as its customer.
type billingProvider struct{ *provider }

func (billingProvider) Key(it *machine.Item) string { return it.TenantKey }
func (billingProvider) Remembers() time.Duration    { return 24 * time.Hour }

// poisonedProvider lets the items of some customers meet something else.
type poisonedProvider struct {
	billingProvider
	meet func(context.Context) exporter.Outcome
}

func (p poisonedProvider) Deliver(ctx context.Context, items []machine.Item) []exporter.Outcome {
	if strings.HasPrefix(items[0].TenantKey, "bad") {
		return []exporter.Outcome{p.meet(ctx)}
	}
	return p.billingProvider.Deliver(ctx, items)
}

// The provider responds with 500 for some customers, whose items are the oldest. The others' items are sent.
func TestPoisonedCustomersKeepNobodyBack(t *testing.T) {
	pgtest.Long(t)
	for _, percent := range []int{1, 10, 50} {
		t.Run(fmt.Sprint(percent), func(t *testing.T) {
			db := pgtest.Migrated(t)
			const customers, each = 100, 20
			poisoned := func(it *machine.Item) bool { return it.TenantKey < fmt.Sprintf("c%03d", percent) }
			p := newProvider()
			var mu sync.Mutex
			var asked, askedFirst int // askedFirst: before the last of the others' items
			p.say(func(it *machine.Item) exporter.Outcome {
				mu.Lock()
				defer mu.Unlock()
				if !poisoned(it) {
					askedFirst = asked
					return exporter.Outcome{Kind: exporter.Accepted}
				}
				asked++
				return exporter.Outcome{Kind: exporter.Retry, Health: exporter.Unreachable, Code: "http_500"}
			})
			insert := func(from, to int) {
				db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
SELECT 'c' || lpad(c::text, 3, '0'), 'i' || i, 'test', '1', '{}'
  FROM generate_series($1::int, $2::int - 1) c, generate_series(1, $3::int) i`, from, to, each)
			}
			r := start(t, db.URL(), billingProvider{p}, nil)
			pgtest.Eventually(t, patience, func() bool { return r.Status().Stream.Mode == replication.Streaming })
			insert(0, percent)
			pgtest.Eventually(t, patience, func() bool { _, items := p.most(); return items > 0 })
			insert(percent, customers)
			progresses(t, func() (int, error) {
				got, err := states(t.Context(), db.Pool())
				// Probes go on, so some item may always be leased.
				if err == nil && (got[machine.Accepted] != (customers-percent)*each || got[machine.Pending]+got[machine.Leased] != percent*each) {
					err = fmt.Errorf("the items are %v", got)
				}
				return got[machine.Accepted], err
			})
			pgtest.Eventually(t, patience, func() error {
				if lane := r.Status().Lanes[0]; lane.Isolated == 0 || lane.Longest[0].Code != "http_500" {
					return fmt.Errorf("nothing shows which customers wait: %+v", lane)
				}
				return nil
			})
			mu.Lock()
			defer mu.Unlock()
			if most := percent * each; askedFirst >= most {
				t.Errorf("the provider was asked %d times for %d items of customers that it fails on", askedFirst, most)
			}
		})
	}
}
