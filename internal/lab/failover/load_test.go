//go:build linux

package failover

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/proxy"
)

const (
	liveKey   = "sk_live_weir"
	customers = 30 // cus_0 makes half of the events, so most of its rows take Stripe's stream
)

// busyScene is a scene with a standby, and a live Stripe whose two routes don't know each other's identifiers. A unit
// costs a cent.
type busyScene struct {
	*scene
	api     string
	standby *server
	name    *proxy.Proxy // leads to the primary
	// onStream, unless it is nil, answers for the stream.
	onStream atomic.Pointer[http.HandlerFunc]

	mu        sync.Mutex
	dice      *rand.Rand
	committed map[string]int64 // by customer: what may have been committed on either server
}

func newBusyScene(t *testing.T, program string, seed uint64) *busyScene {
	s := &busyScene{scene: newScene(t, program, false), dice: rand.New(rand.NewPCG(seed, 0)), committed: map[string]int64{}}
	config := sandbox.Config{
		Meters:       []sandbox.Meter{{EventName: "tokens"}, {EventName: "sales"}},
		Concurrency:  sandbox.ConcurrencyRateLimited,
		ResponseTime: 100 * time.Millisecond,
		Behaviour:    sandbox.Behaviour{SeparateRoutes: true},
	}
	for n := range customers {
		config.Subscribed = append(config.Subscribed, fmt.Sprint("cus_", n))
	}
	s.stripe = sandbox.New(config)
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if answer := s.onStream.Load(); answer != nil && strings.HasSuffix(r.URL.Path, "/meter_event_stream") {
			(*answer)(w, r)
			return
		}
		s.stripe.Handler().ServeHTTP(w, r)
	}))
	t.Cleanup(api.Close)
	t.Cleanup(s.stripe.Close)
	s.api = api.URL
	s.env = []string{"WEIR_STRIPE_URL=" + api.URL, "WEIR_STRIPE_KEY=" + liveKey, "WEIR_HOME=production"}

	copied, err := s.primary.Standby(t.Context(), nil)
	check(t, err)
	t.Cleanup(func() { check(t, copied.Stop()) })
	s.standby = s.serve(copied)
	s.name, err = proxy.New(s.primary.address)
	check(t, err)
	t.Cleanup(s.name.Close)
	return s
}

// startRelays starts relays, and waits until they work.
func (s *busyScene) startRelays(n int) {
	for range n {
		s.start(s.name.Address(), s.name.Address())
	}
	s.within(patience, "the relays work", s.relaysWork)
}

const salesSQL = `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
SELECT c, gen_random_uuid(), 'live', jsonb_build_object('customer', c, 'meter', 'sales', 'value', v::text, 'timestamp', now() - $3::interval)
  FROM unnest($1::text[], $2::bigint[]) s (c, v)`

// commitSales commits n outbox rows of unequal customers, for usage of some time ago.
func (s *busyScene) commitSales(ctx context.Context, conn *pgx.Conn, n int, ago time.Duration) error {
	who, values := make([]string, n), make([]int64, n)
	s.mu.Lock()
	for i := range n {
		who[i] = fmt.Sprint("cus_", s.dice.IntN(2)*s.dice.IntN(customers))
		values[i] = 1 + s.dice.Int64N(2000)
		s.committed[who[i]] += values[i]
	}
	s.mu.Unlock()
	_, err := conn.Exec(ctx, salesSQL, who, values, ago)
	return err
}

func (s *busyScene) burst(n int, ago time.Duration) {
	conn := s.connect()
	defer conn.Close(s.t.Context())
	check(s.t, s.commitSales(s.t.Context(), conn, n, ago))
}

// load commits 60 rows a second on the present primary, until stop is called or that server ends.
func (s *busyScene) load() (stop func()) {
	conn := s.connect()
	ctx, cancel := context.WithCancel(s.t.Context())
	var producer sync.WaitGroup
	producer.Go(func() {
		defer conn.Close(context.Background())
		for wait.For(ctx, 50*time.Millisecond) == nil && s.commitSales(context.Background(), conn, 3, 0) == nil {
		}
	})
	stop = func() { cancel(); producer.Wait() }
	s.t.Cleanup(stop)
	return stop
}

// awaitStreamed waits until the stream has taken so many more events.
func (s *busyScene) awaitStreamed(more int) {
	count := func() (n int) {
		for e := range s.stripe.Entries() {
			if e.Route == sandbox.RouteStream {
				n++
			}
		}
		return n
	}
	want := count() + more
	s.within(patience, "rows take the stream", func() error {
		if got := count(); got < want {
			return fmt.Errorf("%d of %d have", got, want)
		}
		return nil
	})
}

// cutOff ends the standby's replication, once it has all that was committed.
func (s *busyScene) cutOff() {
	conn := s.connect()
	defer conn.Close(s.t.Context())
	var end string
	check(s.t, conn.QueryRow(s.t.Context(), `SELECT pg_current_wal_flush_lsn()::text`).Scan(&end))
	s.within(patience, "the standby has caught up", func() error {
		return s.holds(`SELECT bool_and(flush_lsn >= $1::pg_lsn) FROM pg_stat_replication WHERE usename = 'postgres'`, end)
	})
	check(s.t, s.standby.Set(s.t.Context(), "primary_conninfo", ""))
	s.within(patience, "the standby is cut off", func() error {
		return s.holds(`NOT EXISTS (SELECT FROM pg_stat_replication WHERE usename = 'postgres')`)
	})
}

// promote makes the standby the primary. Relays find it after lead.
func (s *busyScene) promote() {
	check(s.t, s.standby.Promote(s.t.Context()))
	s.primary = s.standby
}

func (s *busyScene) lead() { s.name.Redirect(s.primary.address) }

func (s *busyScene) allAccepted() error {
	return s.holds(`SELECT bool_and(state IN ('accepted', 'confirmed')) FROM weir.deliveries`)
}

// status returns what weir status says now.
func (s *busyScene) status() string {
	s.exec(`DELETE FROM weir.audits WHERE kind = 'problems'`) // status would show what a relay found earlier
	out, _ := s.weir(url("weir_relay", s.primary.front), "status")
	return out
}

// checkInvoices ends the period. Each customer must pay at least what the database has. With lossless, that is also the
// most, and otherwise what was ever committed.
func (s *busyScene) checkInvoices(lossless bool) {
	t := s.t
	conn := s.connect()
	defer conn.Close(t.Context())
	var stored map[string]int64
	check(t, conn.QueryRow(t.Context(), `
SELECT jsonb_object_agg(tenant_key, sum) FROM (SELECT tenant_key, sum((payload ->> 'value')::bigint) FROM weir.outbox GROUP BY 1) s`).Scan(&stored))
	s.stripe.ClosePeriod()
	for customer, used := range s.committed {
		if lossless {
			used = stored[customer]
		}
		if cents := s.invoiced(customer); cents < stored[customer] || cents > used {
			t.Errorf("%s is invoiced %d cents, want %d to %d", customer, cents, stored[customer], used)
		}
	}
}

func (s *busyScene) invoiced(customer string) (cents int64) {
	t := s.t
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, s.api+"/v1/invoices?customer="+customer, nil)
	check(t, err)
	request.SetBasicAuth(liveKey, "")
	response, err := http.DefaultClient.Do(request)
	check(t, err)
	defer response.Body.Close()
	var invoices struct {
		Data []struct {
			Total int64 `json:"total"`
		} `json:"data"`
	}
	check(t, json.UnmarshalRead(response.Body, &invoices))
	if len(invoices.Data) == 0 {
		check(t, errors.New(customer+" has no invoice"))
	}
	for _, invoice := range invoices.Data {
		cents += invoice.Total
	}
	return cents
}
