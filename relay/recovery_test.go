package relay

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/metronome"
	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	metronomesandbox "github.com/weir-relay/weir/internal/trial/metronome/sandbox"
	"github.com/weir-relay/weir/machine"
)

// front stands before a destination, and may answer in its place.
type front struct {
	*httptest.Server
	opened  atomic.Int64 // connections so far
	refuses atomic.Pointer[func(r *http.Request, connection int64) bool]
	refused atomic.Int64 // requests
}

type connectionNumber struct{}

// newFront returns a front that refuses with a status. It isn't started.
func newFront(t *testing.T, destination http.Handler, status int, retryAfter string) *front {
	f := new(front)
	f.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		refuses := f.refuses.Load()
		if refuses == nil || !(*refuses)(r, r.Context().Value(connectionNumber{}).(int64)) {
			destination.ServeHTTP(w, r)
			return
		}
		f.refused.Add(1)
		w.Header().Set("Retry-After", retryAfter)
		w.WriteHeader(status)
	}))
	f.Config.ConnContext = func(ctx context.Context, _ net.Conn) context.Context {
		return context.WithValue(ctx, connectionNumber{}, f.opened.Add(1))
	}
	t.Cleanup(f.Close)
	return f
}

func (f *front) refuse(when func(r *http.Request, connection int64) bool) { f.refuses.Store(&when) }

// destination starts a front, and returns it with a lane's exporter.
type destination func(t *testing.T, status int, retryAfter string) (*front, exporter.Exporter)

func aWebhook(t *testing.T, status int, retryAfter string) (*front, exporter.Exporter) {
	f := newFront(t, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), status, retryAfter)
	f.Start()
	return f, webhookTo(t, f.Server, patience)
}

func aStripe(stream, http2 bool) destination {
	return func(t *testing.T, status int, retryAfter string) (*front, exporter.Exporter) {
		s := sandbox.New(sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
		t.Cleanup(s.Close)
		f := newFront(t, s.Handler(), status, retryAfter)
		config := stripe.Config{Key: "sk_test_weir", Rate: -1, Stream: stream}
		if http2 {
			f.EnableHTTP2 = true
			f.StartTLS()
			config.Transport = f.Client().Transport
		} else {
			f.Start()
		}
		config.URL = f.URL
		e, err := stripe.New(config)
		if err != nil {
			t.Fatal(err)
		}
		return f, e.Sender()
	}
}

func aMetronome(t *testing.T, status int, retryAfter string) (*front, exporter.Exporter) {
	f := newFront(t, metronomesandbox.New(metronomesandbox.Config{}), status, retryAfter)
	f.Start()
	settings := metronome.Defaults()
	settings.URL = f.URL
	settings.Mode = "test"
	settings.Token = exporter.NewSecret(metronomesandbox.Token)
	e, err := metronome.New(*settings)
	if err != nil {
		t.Fatal(err)
	}
	return f, e
}

// enqueueUsage enqueues an item for each of n new customers.
func enqueueUsage(t *testing.T, db *pgtest.DB, n int) {
	t.Helper()
	db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
SELECT c, c, 'test', '1', jsonb_build_object('customer', c, 'meter', 'tokens', 'value', '1', 'timestamp', extract(epoch FROM now())::bigint)
  FROM (SELECT 'cus_' || md5(random()::text) FROM generate_series(1, $1::int)) customers (c)`, n)
}

// A destination has moved, and the connections from before lead to a proxy that refuses everything.
func TestLaneFindsAMovedDestination(t *testing.T) {
	for name, tt := range map[string]struct {
		destination destination
		status      int
		retryAfter  string
	}{
		"webhook, 503":             {destination: aWebhook, status: 503},
		"webhook, 404":             {destination: aWebhook, status: 404},
		"webhook, 503 with a time": {destination: aWebhook, status: 503, retryAfter: "1"},
		"Stripe":                   {destination: aStripe(false, false), status: 503},
		"Stripe's stream":          {destination: aStripe(true, false), status: 503},
		"Stripe by HTTP/2":         {destination: aStripe(false, true), status: 503},
		"Metronome":                {destination: aMetronome, status: 404},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "webhook, 404" {
				pgtest.Long(t)
			}
			t.Parallel()
			f, e := tt.destination(t, tt.status, tt.retryAfter)
			db := pgtest.Migrated(t)
			start(t, db.URL(), e, func(c *Config) { c.Policy = hasty() })
			enqueueUsage(t, db, 20)
			eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 20})

			old := f.opened.Load()
			f.refuse(func(_ *http.Request, connection int64) bool { return connection <= old })
			enqueueUsage(t, db, 1)
			eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 21})
		})
	}
}

// Items that come during a billing provider's outage stay untried, so they can wait for any length of time.
func TestOutageIsProbedWithoutItems(t *testing.T) {
	for name, tt := range map[string]struct {
		destination destination
		path        string // the end of those that fail
	}{
		"Stripe":                 {destination: aStripe(false, false)},
		"only the stream's host": {destination: aStripe(true, false), path: "/meter_event_stream"},
		"Metronome":              {destination: aMetronome},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "Stripe" {
				pgtest.Long(t)
			}
			t.Parallel()
			f, e := tt.destination(t, http.StatusServiceUnavailable, "")
			f.refuse(func(r *http.Request, _ int64) bool { return strings.HasSuffix(r.URL.Path, tt.path) })
			db := pgtest.Migrated(t)
			r := build(t, db.URL(), e, func(c *Config) { c.Policy = hasty() })
			trip(r.lanes[0])
			enqueueUsage(t, db, 10)
			r.run(t)
			pgtest.Eventually(t, patience, func() error {
				var tried, probed int
				err := db.Pool().QueryRow(t.Context(), `
SELECT count(first_attempt_at), count(*) FILTER (WHERE last_error LIKE 'http_503%')
  FROM weir.deliveries
 WHERE state = 'pending'`).Scan(&tried, &probed)
				if tried > 0 {
					t.Fatalf("%d items may have arrived", tried)
				}
				if err == nil && (probed == 0 || f.refused.Load() < 3) {
					err = fmt.Errorf("%d requests were refused, and %d items say so", f.refused.Load(), probed)
				}
				return err
			})
			if got := r.Status().Lanes[0].Paused; got != schedule.Unreachable {
				t.Errorf("paused for %q", got)
			}
			f.refuses.Store(nil)
			eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 10})
		})
	}
}

// Only some connections lead to the old proxy, so other calls succeed. They are all replaced after ten seconds.
func TestFailuresAmongSuccessesRenewConnections(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	f, e := aWebhook(t, http.StatusNotFound, "")
	f.refuse(func(r *http.Request, _ int64) bool {
		return r.Header.Get("Webhook-Id") == machine.Identifier([32]byte{1})
	})
	l := loose(t, e)
	pgtest.Eventually(t, patience, func() bool {
		for id := range byte(2) {
			item := machine.Item{ID: int64(id), Identity: [32]byte{id}, Mode: "test", MappingVersion: "1", Payload: []byte(`{}`)}
			c := claimOf([]machine.Item{item})
			l.sender.call(t.Context(), "", c.items, c.lease)
		}
		return f.opened.Load() > 1
	})
}
