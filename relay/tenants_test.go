package relay

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/webhook"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// This file has troubles of a webhook that concern one tenant, or a share of the calls. All settings are the defaults.

// tenantsReceiver is a webhook's receiver that measures how long messages have waited.
type tenantsReceiver struct {
	*httptest.Server
	takes time.Duration
	// refuse may write a refusal, and reports whether it did. It runs under mu.
	refuse func(w http.ResponseWriter, tenant string) bool

	mu      sync.Mutex
	refused map[string]bool // by message
	taken   map[string]int  // by tenant
	waited  map[string]time.Duration
}

func newTenantsReceiver(t *testing.T, takes time.Duration, refuse func(http.ResponseWriter, string) bool) *tenantsReceiver {
	r := &tenantsReceiver{takes: takes, refuse: refuse, refused: map[string]bool{}, taken: map[string]int{}, waited: map[string]time.Duration{}}
	r.Server = serve(t, r.handle)
	return r
}

func (r *tenantsReceiver) handle(w http.ResponseWriter, request *http.Request) {
	var m struct {
		ID, Tenant string
		At         time.Time
	}
	if json.NewDecoder(request.Body).Decode(&m) != nil { // a check
		return
	}
	r.mu.Lock()
	refused := r.refuse != nil && r.refuse(w, m.Tenant)
	if refused {
		r.refused[m.ID] = true
	} else {
		r.taken[m.Tenant]++
		if !r.refused[m.ID] {
			r.waited[m.Tenant] = max(r.waited[m.Tenant], time.Since(m.At))
		}
	}
	r.mu.Unlock()
	if !refused {
		time.Sleep(r.takes) // the receiver's work
	}
}

// others returns how many messages of tenants other than "bulk" have arrived, and the longest wait of those among them
// that were never refused.
func (r *tenantsReceiver) others() (taken int, longest time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for tenant, n := range r.taken {
		if tenant != "bulk" {
			taken += n
			longest = max(longest, r.waited[tenant])
		}
	}
	return taken, longest
}

// awaitOthers waits until so many of the others' messages have arrived, and checks their waits.
func (r *tenantsReceiver) awaitOthers(t *testing.T, want int, within time.Duration) {
	t.Helper()
	pgtest.Eventually(t, 4*patience, func() bool {
		taken, _ := r.others()
		return taken >= want
	})
	taken, longest := r.others()
	t.Logf("the longest wait is %v", longest)
	if taken != want || longest > within {
		t.Errorf("%d messages have arrived; want %d, each within %v", taken, want, within)
	}
}

// enqueueMessages commits n messages of a tenant. If keyed is set, each has an order key of its own.
func enqueueMessages(t *testing.T, db *pgtest.DB, tenant string, n int, keyed bool) {
	db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, order_key, mode, mapping_version, payload)
		SELECT $1::text, id, CASE WHEN $3::bool THEN id END, 'test', '1', jsonb_build_object('id', id, 'tenant', $1, 'at', $4::text)
		FROM (SELECT gen_random_uuid()::text AS id FROM generate_series(1, $2::int)) ids`,
		tenant, n, keyed, time.Now().Format(time.RFC3339Nano))
}

// produce calls enqueue n times, one gap apart.
func produce(n int, gap time.Duration, enqueue func(i int)) {
	ticks := time.NewTicker(gap)
	defer ticks.Stop()
	for i := range n {
		enqueue(i)
		<-ticks.C
	}
}

// withOneAndTwoRelays runs a story twice. The story calls begin to start the relays.
func withOneAndTwoRelays(t *testing.T, story func(t *testing.T, db *pgtest.DB, begin func(*tenantsReceiver, machine.Order))) {
	pgtest.Long(t)
	t.Parallel()
	for relays := 1; relays <= 2; relays++ {
		t.Run(fmt.Sprint(relays), func(t *testing.T) {
			t.Parallel()
			db := pgtest.Migrated(t)
			story(t, db, func(receiver *tenantsReceiver, order machine.Order) {
				for i := range relays {
					e := webhookTo(t, receiver.Server, webhook.Defaults().Timeout)
					if r := start(t, db.URL(), e, func(c *Config) { c.Lanes[0].Order = order }); i == 0 {
						r.streams(t)
					}
				}
			})
		})
	}
}

// limitEachTenant takes so many calls of each tenant in a window, which begins with the tenant's first call.
func limitEachTenant(calls int, window time.Duration) func(http.ResponseWriter, string) bool {
	ends := map[string]time.Time{}
	taken := map[string]int{}
	return func(w http.ResponseWriter, tenant string) bool {
		if now := time.Now(); now.After(ends[tenant]) {
			ends[tenant] = now.Add(window)
			taken[tenant] = 0
		}
		if taken[tenant]++; taken[tenant] <= calls {
			return false
		}
		w.Header().Set("Retry-After", fmt.Sprint(max(1, math.Ceil(time.Until(ends[tenant]).Seconds()))))
		w.WriteHeader(http.StatusTooManyRequests)
		return true
	}
}

func TestLimitedTenantDelaysNoOthers(t *testing.T) {
	withOneAndTwoRelays(t, func(t *testing.T, db *pgtest.DB, begin func(*tenantsReceiver, machine.Order)) {
		const others = 300
		receiver := newTenantsReceiver(t, 20*time.Millisecond, limitEachTenant(100, 20*time.Second))
		begin(receiver, machine.BestEffort)
		enqueueMessages(t, db, "bulk", 600, false)
		produce(others, 100*time.Millisecond, func(i int) { enqueueMessages(t, db, fmt.Sprint("other", i%19), 1, false) })
		receiver.awaitOthers(t, others, 5*time.Second)
		receiver.mu.Lock()
		defer receiver.mu.Unlock()
		// In each of two windows, the calls in flight of two relays may be refused.
		if taken, refused := receiver.taken["bulk"], len(receiver.refused); taken < 200 || refused > 2*2*32 {
			t.Errorf("%d messages of the limited tenant were taken, and %d refused", taken, refused)
		}
	})
}

func TestUnavailableTenantDelaysNoOthers(t *testing.T) {
	withOneAndTwoRelays(t, func(t *testing.T, db *pgtest.DB, begin func(*tenantsReceiver, machine.Order)) {
		const rounds = 3
		receiver := newTenantsReceiver(t, 20*time.Millisecond, func(w http.ResponseWriter, tenant string) bool {
			if tenant == "bulk" {
				w.Header().Set("Retry-After", "30")
				w.WriteHeader(http.StatusServiceUnavailable)
			}
			return tenant == "bulk"
		})
		begin(receiver, machine.BestEffort)
		produce(20*rounds, 100*time.Millisecond, func(i int) {
			if i%20 == 0 {
				enqueueMessages(t, db, "bulk", 1, false)
			} else {
				enqueueMessages(t, db, fmt.Sprint("other", i%20), 1, false)
			}
		})
		receiver.awaitOthers(t, 19*rounds, 5*time.Second)
		receiver.mu.Lock()
		defer receiver.mu.Unlock()
		if refused := len(receiver.refused); refused == 0 || refused > 2 {
			t.Errorf("the tenant that has to wait got %d calls, want one from each relay at most", refused)
		}
	})
}

func TestTenantWithManyKeysDelaysNoOthers(t *testing.T) {
	for _, order := range []machine.Order{machine.BestEffort, machine.PerKey} {
		t.Run(string(order), func(t *testing.T) {
			withOneAndTwoRelays(t, func(t *testing.T, db *pgtest.DB, begin func(*tenantsReceiver, machine.Order)) {
				const others = 150
				receiver := newTenantsReceiver(t, time.Second, nil)
				begin(receiver, order)
				produce(others, 200*time.Millisecond, func(i int) {
					enqueueMessages(t, db, "bulk", 30, true)
					enqueueMessages(t, db, fmt.Sprint("other", i%19), 1, true)
				})
				receiver.awaitOthers(t, others, 10*time.Second)
			})
		})
	}
}

func TestDeadBackendDelaysNoOtherMessages(t *testing.T) {
	for _, status := range []int{http.StatusBadGateway, http.StatusServiceUnavailable} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			withOneAndTwoRelays(t, func(t *testing.T, db *pgtest.DB, begin func(*tenantsReceiver, machine.Order)) {
				const together, commits = 5, 150
				calls := 0
				receiver := newTenantsReceiver(t, 300*time.Millisecond, func(w http.ResponseWriter, _ string) bool {
					if calls++; calls%5 != 0 {
						return false
					}
					w.WriteHeader(status)
					return true
				})
				begin(receiver, machine.BestEffort)
				produce(commits, 200*time.Millisecond, func(int) { enqueueMessages(t, db, "t", together, false) })
				pgtest.Eventually(t, 4*patience, func() bool { // an unlucky message may be in a long backoff
					var untried int
					err := db.Pool().QueryRow(t.Context(), `SELECT count(*) FROM weir.deliveries WHERE first_attempt_at IS NULL`).Scan(&untried)
					return err == nil && untried == 0
				})
				taken, longest := receiver.others()
				t.Logf("the longest wait is %v", longest)
				if taken < together*commits*3/4 || longest > 3*time.Second {
					t.Errorf("%d messages have arrived, and one that never failed has waited for %v", taken, longest)
				}
			})
		})
	}
}

// Drain waits for a tenant's short pause, as it does for the lane's.
func TestDrainWaitsForALimitedTenant(t *testing.T) {
	pgtest.Long(t)
	const bulk, others = 25, 40
	receiver := newTenantsReceiver(t, 0, limitEachTenant(10, time.Second))
	db := pgtest.Migrated(t)
	enqueueMessages(t, db, "bulk", bulk, false)
	for i := range others {
		enqueueMessages(t, db, fmt.Sprint("other", i%4), 1, false)
	}
	r := build(t, db.URL(), webhookTo(t, receiver.Server, webhook.Defaults().Timeout), nil)
	if _, err := r.Drain(t.Context()); err != nil {
		t.Fatal(err)
	}
	var untried int
	err := db.Pool().QueryRow(t.Context(), `SELECT count(*) FROM weir.deliveries WHERE open AND last_error IS NULL`).Scan(&untried)
	if taken, _ := receiver.others(); err != nil || untried > 0 || taken != others {
		t.Errorf("%d messages were never tried, and %d of the others have arrived: %v", untried, taken, err)
	}
}
