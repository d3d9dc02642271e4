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
)

// picky is a provider that fails, or hangs, for tenants whose names begin with bad, until it is told to work.
type picky struct {
	limits exporter.Limits
	hangs  bool

	mu     sync.Mutex
	works  bool
	failed []string             // the tenants of the items that it didn't take
	taken  map[string]time.Time // by subject_ref
}

func (p *picky) Limits() exporter.Limits { return p.limits }

func (p *picky) Deliver(ctx context.Context, items []machine.Item) []exporter.Outcome {
	out := all(exporter.Accepted, items)
	p.mu.Lock()
	for i, it := range items {
		if p.works || !strings.HasPrefix(it.TenantKey, "bad") {
			p.taken[it.SubjectRef] = time.Now()
			continue
		}
		p.failed = append(p.failed, it.TenantKey)
		out[i] = exporter.Outcome{Kind: exporter.Retry, Health: exporter.Unreachable, Code: "http_500"}
	}
	p.mu.Unlock()
	if p.hangs && out[0].Kind == exporter.Retry {
		<-ctx.Done()
		out[0] = exporter.Outcome{Kind: exporter.Retry, Health: exporter.NotCalled, Cost: machine.Waived, Code: "cancelled"}
	}
	return out
}

func (p *picky) calls() (failed []string, taken int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return append([]string(nil), p.failed...), len(p.taken)
}

// keyedPicky is a billing provider with the tenant as the key.
type keyedPicky struct{ *picky }

func (keyedPicky) Key(it *machine.Item) string { return it.TenantKey }

func (keyedPicky) Remembers() time.Duration { return 24 * time.Hour }

func newPicky() *picky {
	return &picky{limits: exporter.Limits{Concurrency: 64, Batch: 1, Rate: 90, Timeout: 30 * time.Second}, taken: map[string]time.Time{}}
}

// forCustomersSQL enqueues $3 items for $2 customers whose names begin with $1.
const forCustomersSQL = `
INSERT INTO weir.outbox (tenant_key, subject_ref, order_key, mode, mapping_version, payload)
SELECT $1::text || i % $2::int, gen_random_uuid(), $1::text || i % $2::int, 'test', '1', '{}' FROM generate_series(1, $3::int) i`

// A good customer's item that is newer than the failing ones leaves within 5 seconds.
func TestFailingCustomersStopNobody(t *testing.T) {
	pgtest.Long(t)
	for name, tt := range map[string]struct {
		customers, items                            int
		hangs, polls, restarts, more, busy, unkeyed bool
		order                                       machine.Order
	}{
		"20":                 {customers: 20, items: 20},
		"100":                {customers: 100, items: 100},
		"10,000":             {customers: 10_000, items: 10_000},
		"few with many":      {customers: 3, items: 3000},
		"hanging":            {customers: 100, items: 300, hangs: true},
		"hanging, busy":      {customers: 1000, items: 1000, hangs: true, busy: true},
		"busy":               {customers: 2000, items: 2000, busy: true},
		"more keep coming":   {customers: 100, items: 100, more: true},
		"restart, polling":   {customers: 2000, items: 2000, restarts: true, polls: true},
		"restart, hanging":   {customers: 100, items: 100, restarts: true, hangs: true},
		"ordered":            {customers: 100, items: 300, restarts: true, order: machine.PerKey},
		"batches and no key": {customers: 100, items: 3000, unkeyed: true},
	} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			p := newPicky()
			var e exporter.Exporter = keyedPicky{p}
			if p.hangs = tt.hangs; tt.unkeyed {
				e, p.limits.Batch, p.limits.Rate = p, 10, 20
			}
			if tt.hangs && tt.restarts { // before its first response, a lane waits an eighth of the timeout for a call
				p.limits.Timeout = 8 * time.Second
			}
			r := build(t, db.URL(), e, func(c *Config) {
				c.Lanes[0].Order, c.Grace, c.PollInterval = tt.order, time.Second, time.Second
				if tt.polls {
					c.Replication = nil
				}
			})
			ctx, stop := context.WithCancel(t.Context())
			var producer sync.WaitGroup
			defer producer.Wait()
			defer stop()
			keep := func(name string, customers int) {
				producer.Go(func() {
					for ; ctx.Err() == nil; wait(ctx, 100*time.Millisecond) {
						db.Exec(t, forCustomersSQL, name, customers, min(customers, 20))
					}
				})
			}
			if !tt.restarts {
				r.run(t)
				r.streams(t)
			}
			if tt.busy {
				keep("steady", 1)
			}
			db.Exec(t, forCustomersSQL, "bad", tt.customers, tt.items)
			if !tt.restarts {
				pgtest.Eventually(t, patience, func() bool { failed, _ := p.calls(); return len(failed) >= min(tt.customers, 17) })
			}
			if tt.more {
				keep("bad", tt.customers)
			}
			db.Exec(t, strings.Replace(forCustomersSQL, "gen_random_uuid()", "'good' || i", 1), "good", 5, 10)
			began := time.Now()
			if tt.restarts {
				r.run(t)
			}
			var took time.Duration
			pgtest.Eventually(t, 10*time.Second, func() error {
				p.mu.Lock()
				defer p.mu.Unlock()
				for i := 1; i <= 10; i++ {
					at, ok := p.taken[fmt.Sprint("good", i)]
					if !ok {
						return fmt.Errorf("good item %d waits after %d failed calls", i, len(p.failed))
					}
					took = max(took, at.Sub(began))
				}
				return nil
			})
			if t.Logf("the last good item left after %v", took); took > 5*time.Second {
				t.Fail()
			}
		})
	}
}

// In an outage each customer is tried once before any is tried again, at a few calls a second and without
// using attempts, and the lane resumes at once after it.
func TestOutageProbesEachCustomerInTurn(t *testing.T) {
	pgtest.Long(t)
	const customers, each = 30, 3
	db := pgtest.Migrated(t)
	p := newPicky()
	// One page of the first sweep has all items. Wakes would show the lane only some of the customers at first.
	db.Exec(t, forCustomersSQL, "bad", customers, customers*each)
	r := start(t, db.URL(), keyedPicky{p}, nil)
	var began time.Time
	rests := func(calls int) bool {
		failed, _ := p.calls()
		l := r.Status().Lanes[0]
		return len(failed) >= calls && l.Paused != "" && l.Held == 0
	}
	pgtest.Eventually(t, patience, func() bool { began = time.Now(); return rests(0) })
	// The next claim may have begun before the pause. All later ones are probes, and begin after began.
	before, _ := p.calls()
	pgtest.Eventually(t, patience, func() bool { return rests(len(before) + 1) })
	before, _ = p.calls()
	var failed []string
	progresses(t, func() (int, error) {
		if failed, _ = p.calls(); len(failed) <= max(customers, len(before)) {
			return len(failed), fmt.Errorf("%d calls", len(failed))
		}
		return 0, nil
	})
	if n, took := len(failed)-len(before), time.Since(began); float64(n) > 1+4*took.Seconds() {
		t.Errorf("%d calls in %v", n, took)
	}
	seen := map[string]bool{}
	for _, tenant := range failed[:customers] {
		seen[tenant] = true
	}
	if len(seen) != customers {
		t.Errorf("some were tried twice before others once: %v", failed)
	}
	var attempts int
	err := db.Pool().QueryRow(t.Context(), `SELECT sum(attempts) FROM weir.deliveries WHERE state <> 'leased'`).Scan(&attempts)
	if err != nil || attempts > outageAfter {
		t.Errorf("%d attempts are used, %v", attempts, err)
	}
	p.mu.Lock()
	p.works = true
	p.mu.Unlock()
	pgtest.Eventually(t, patience, func() bool { _, taken := p.calls(); return taken > 0 && r.Status().Lanes[0].Held == 0 })
	if paused := r.Status().Lanes[0].Paused; paused != "" {
		t.Errorf("paused for %q after a call has worked", paused)
	}
	pgtest.Eventually(t, patience, func() bool { _, taken := p.calls(); return taken >= customers })
}
