package citus_test

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Stripe bills what was ordered, while the coordinator crashes, a worker is added, and shards move.
func exactBill(s *scene) {
	s.setUp()
	config := s.documented("databases:") + "    users: {aggregate: unique}\n    stored: {aggregate: last, repeat: false}\n" +
		"reconcile: {interval: 1s}\nlanes: {stripe: {type: stripe, stripe: {rate: -1}}}\n"
	s.configure(config)
	relay := s.relay()
	shop := &shop{scene: s, at: time.Now().Truncate(time.Hour)}
	shop.during(func() {})
	shop.awaitBill()

	if server := s.coordinator.server; server == nil {
		s.t.Log("the coordinator isn't crashed: that needs a folder in WEIR_TEST_CITUS")
	} else {
		for range 3 {
			shop.during(func() {
				check(s.t, server.Kill())
				check(s.t, server.Restart(s.t.Context()))
			})
		}
	}

	from := s.workerOf("cus_0")
	before := map[string]int{}
	for i := range tenants {
		before[tenant(i)] = s.workerOf(tenant(i))
	}
	shop.during(func() {
		s.coordinator.add(s.workers[2])
		s.configure(strings.Replace(config, "usage:", "  third: {url: '"+s.workers[2].url.String()+"'}\nusage:", 1))
		s.weir(0, "weir migrate up")
		s.weir(0, "weir migrate roles")
		check(s.t, relay.Stop())
		s.relay()
		for name, at := range before {
			if at != from {
				s.moveShard(name, from)
				break
			}
		}
		s.moveShard("cus_0", 2)
	})
	for name, was := range before {
		if is := s.workerOf(name); is != was {
			line := strings.NewReplacer("cus_acme", name, "first", labels[was], "second", labels[is]).Replace(s.documented("weir usage move"))
			s.weir(0, line+" --yes --reason rebalance "+regexp.MustCompile(`--token \S+`).FindString(s.weir(0, line)))
		}
	}
	shop.during(func() {})
	for n := range shop.orders.Load() {
		shop.order(n) // their events are repeats, also on another worker
	}
	shop.awaitBill()
	for _, label := range labels {
		s.weir(0, "weir usage audit --database "+label)
	}
	s.weir(0, "weir doctor")
}

const tenants = 6

func tenant[N int | int64](n N) string { return fmt.Sprint("cus_", n%tenants) }

// shop is an application. It numbers its orders, and repeats each until it is committed.
type shop struct {
	*scene
	at     time.Time // when the first order happens
	orders atomic.Int64
}

// order commits an order with its usage, unless the table has it. Only its event with an id is recorded every time. Every third
// order also has a row of another tenant, so that it may need two workers.
func (s *shop) order(n int64) {
	name, at := tenant(n), s.at.Add(time.Duration(n)*time.Millisecond)
	commit := func(ctx context.Context, conn *pgx.Conn) error {
		return pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
			var err error
			do := func(sql string, args ...any) bool {
				if err != nil {
					return false
				}
				tag, failed := tx.Exec(ctx, sql, args...)
				err = failed
				return tag.RowsAffected() == 1
			}
			const insert = `INSERT INTO orders VALUES ($1, $2, $2) ON CONFLICT DO NOTHING`
			const record = `SELECT weir_citus.record_usage($1, $2, $3, at => $4, key => $5)`
			if do(insert, name, n) {
				do(record, name, "tokens", n, at, nil)
				do(record, name, "seats", n, at, nil)
				do(record, name, "stored", n, at, nil)
				do(record, name, "users", 1, at, user(n))
				do(`SELECT weir_citus.enqueue($1, $2, 'test', '1', $3)`, name, fmt.Sprint(n),
					map[string]any{"customer": name, "meter": "orders", "value": 1, "timestamp": at.Unix()})
			}
			do(`SELECT weir_citus.record_usage($1, 'tokens', 1, event_id => $2, at => $3)`, name, fmt.Sprint(n), at)
			if n%3 == 0 && do(insert, tenant(n+1), n) {
				do(record, tenant(n+1), "tokens", n, at, nil)
			}
			return err
		})
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	var refused error
	if wait.Until(ctx, 50*time.Millisecond, func() (bool, error) { refused = s.app.with(commit); return refused == nil, nil }) != nil {
		s.t.Errorf("order %d: %v", n, refused)
	}
}

// user returns who has placed an order. Each of a tenant's users comes back, and new ones keep coming.
func user(n int64) string {
	if n/tenants%2 == 0 {
		return "regular"
	}
	return fmt.Sprint(n)
}

const patience = 5 * time.Minute

// during has three producers place orders before, while and after something happens.
func (s *shop) during(happen func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var producers sync.WaitGroup
	defer producers.Wait()
	defer cancel()
	for range 3 {
		producers.Go(func() {
			for wait.For(ctx, 50*time.Millisecond) == nil {
				s.order(s.orders.Add(1) - 1)
			}
		})
	}
	more := func() {
		enough := s.orders.Load() + 2*tenants
		pgtest.Eventually(s.t, patience, func() bool { return s.orders.Load() >= enough })
	}
	more()
	happen()
	more()
}

// awaitBill flushes all windows until Stripe has what the orders come to.
func (s *shop) awaitBill() {
	want, seen := map[string]int64{}, map[string]bool{}
	for n := range s.orders.Load() {
		name := tenant(n)
		want[name+" tokens"] += n + 1
		want[name+" orders"]++
		want[name+" seats"], want[name+" stored"] = n, n
		if !seen[name+user(n)] {
			want[name+" users"]++
		}
		if seen[name+user(n)] = true; n%3 == 0 {
			want[tenant(n+1)+" tokens"] += n
		}
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	var got map[string]int64
	err := wait.Until(ctx, time.Second, func() (bool, error) {
		for _, w := range s.workers {
			if w.text(`SELECT to_regclass('weir.flushes')`) != "" {
				w.exec(`INSERT INTO weir.flushes (tenant_key) SELECT DISTINCT tenant_key FROM weir.usage`)
			}
		}
		got = s.bill()
		return maps.Equal(got, want), nil
	})
	if err != nil {
		s.t.Fatalf("Stripe has\n%v, want\n%v\n%s", got, want, s.weir(3, "weir doctor"))
	}
	s.t.Logf("Stripe bills %d orders exactly", s.orders.Load())
}

// bill returns what Stripe has for each customer and meter. The stored level only rises, so its last value is its highest.
func (s *shop) bill() map[string]int64 {
	sums := map[string]int64{}
	for e := range s.stripe.Entries() {
		if e.Billed == 0 {
			continue
		}
		value, err := strconv.ParseInt(e.Value, 10, 64)
		check(s.t, err)
		if key := e.Customer + " " + e.Meter; e.Meter == "stored" {
			sums[key] = max(sums[key], value)
		} else {
			sums[key] += value * int64(e.Billed)
		}
	}
	return sums
}
