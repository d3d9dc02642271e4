package relay

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/audit"
	"github.com/weir-relay/weir/internal/delivery/host"
	"github.com/weir-relay/weir/internal/delivery/stripe/connection"
	"github.com/weir-relay/weir/internal/delivery/sums/clearing"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/internal/trial/proxy"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/migrations"
)

const (
	singlePath  = "/v1/billing/meter_events"
	sessionPath = "/v2/billing/meter_event_session"
	streamPath  = "/v2/billing/meter_event_stream"
	reportsPath = "/v2/core/events"
)

// twoRoutes is a Stripe that takes one call at a time for a customer, and whose routes don't know each other's identifiers.
type twoRoutes struct {
	*sandbox.Sandbox
	t   *testing.T
	url string
}

func newTwoRoutes(t *testing.T) *twoRoutes {
	t.Helper()
	box := sandbox.New(sandbox.Config{
		Meters:       []sandbox.Meter{{EventName: "tokens"}, {EventName: "seats", Formula: "last"}},
		Concurrency:  sandbox.ConcurrencyRateLimited,
		ResponseTime: 20 * time.Millisecond,
		Behaviour:    sandbox.Behaviour{SeparateRoutes: true},
	})
	server := httptest.NewServer(box.Handler())
	t.Cleanup(server.Close)
	t.Cleanup(box.Close)
	return &twoRoutes{Sandbox: box, t: t, url: server.URL}
}

// sender returns an exporter with the setting stream.
func (s *twoRoutes) sender(stream string) exporter.Exporter {
	s.t.Helper()
	e, err := stripe.New(stripe.Config{Key: "sk_live_weir", URL: s.url, Stream: stream == "true", Overflow: stream == "auto"})
	if err != nil {
		s.t.Fatal(err)
	}
	if _, err := connection.Of(e).Account.Inspect(s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
	return e.Sender()
}

func (s *twoRoutes) fault(path string, first int, action fault.Action) (id int) {
	s.t.Helper()
	id, err := s.AddFault(fault.Rule{Match: fault.Match{PathPrefix: path, First: first}, Action: action})
	if err != nil {
		s.t.Fatal(err)
	}
	return id
}

// streamed returns how many events have come by the stream, by their customer. No event may have come twice, or both ways.
func (s *twoRoutes) streamed(billed int) map[string]int {
	s.t.Helper()
	if totals := s.Totals(); totals.Billed != billed || totals.BilledAgain != 0 {
		s.t.Errorf("got %+v, want %d billed once", totals, billed)
	}
	byCustomer := map[string]int{}
	for e := range s.Entries() {
		if e.Route == sandbox.RouteStream {
			byCustomer[e.Customer]++
		}
	}
	return byCustomer
}

// use commits n events of a customer in one transaction. They are dated at a time, or now if that is zero.
func use(t *testing.T, pool *pgxpool.Pool, prefix string, n int, customer, meter, value string, at time.Time) {
	t.Helper()
	if at.IsZero() {
		at = time.Now()
	}
	_, err := pool.Exec(t.Context(), `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, order_key, payload)
SELECT $3, $1::text || g, 'live', '1', $3,
       jsonb_build_object('customer', $3::text, 'meter', $4::text, 'value', $5::text, 'timestamp', $6::bigint)
  FROM generate_series(1, $2::int) g`, prefix, n, customer, meter, value, at.Unix())
	if err != nil {
		t.Fatal(err)
	}
}

func accepted(t *testing.T, pool *pgxpool.Pool, items int) {
	t.Helper()
	eventually(t, pool, map[machine.State]int{machine.Accepted: items})
}

// opensTheStream has a busy customer's 60 items accepted, of which some overflow.
func opensTheStream(t *testing.T, r *rig, pool *pgxpool.Pool) {
	t.Helper()
	use(t, pool, "first", 60, "cus_first", "tokens", "1", time.Time{})
	accepted(t, pool, 60)
	if !r.Status().Lanes[0].Overflows {
		t.Fatalf("the stream is closed: %+v", r.Status().Lanes[0])
	}
}

func quickRetries(c *Config) {
	c.Policy = machine.Policy{BackoffBase: 50 * time.Millisecond, BackoffMax: 200 * time.Millisecond}
}

func TestOnlyWhatWouldWaitOverflows(t *testing.T) {
	t.Parallel()
	db, box := pgtest.Migrated(t), newTwoRoutes(t)
	r := start(t, db.URL(), box.sender("auto"), nil)
	r.streams(t)
	use(t, db.Pool(), "large", 2000, "cus_large", "tokens", "3", time.Time{})
	accepted(t, db.Pool(), 2000)

	use(t, db.Pool(), "small", 1, "cus_small", "tokens", "1", time.Time{})
	slow := fault.Match{PathPrefix: singlePath, Customer: "cus_pair"}
	if _, err := box.AddFault(fault.Rule{Match: slow, Action: fault.Action{Kind: fault.Delay, Delay: time.Second}}); err != nil {
		t.Fatal(err)
	}
	use(t, db.Pool(), "pair", 2, "cus_pair", "tokens", "1", time.Time{})
	accepted(t, db.Pool(), 2003)
	for customer, value := range map[string]string{"cus_negative": "-1", "cus_zero": "0", "cus_fraction": "1.5"} {
		use(t, db.Pool(), customer, 8, customer, "tokens", value, time.Time{})
	}
	use(t, db.Pool(), "seats", 8, "cus_seats", "seats", "5", time.Time{})
	use(t, db.Pool(), "more", 500, "cus_large", "tokens", "3", time.Time{})
	accepted(t, db.Pool(), 2535)

	got := box.streamed(2535)
	if len(got) != 2 || got["cus_large"] < 2000 || got["cus_pair"] != 1 {
		t.Errorf("the stream has taken %v", got)
	}
	var refused int
	if err := db.Pool().QueryRow(t.Context(), `SELECT count(*) FROM weir.attempts`).Scan(&refused); err != nil || refused != 0 {
		t.Errorf("%d attempts have failed: %v", refused, err)
	}
	if noted, err := audit.StreamedWithin(t.Context(), db.Pool(), "stripe", time.Hour); !noted {
		t.Errorf("nothing will poll the error reports: %v", err)
	}
}

// Items wait while the stream opens. Here Stripe gives its token only once the error reports have been asked for.
func TestStreamIsCheckedWhileReportsAreRead(t *testing.T) {
	t.Parallel()
	db, box := pgtest.Migrated(t), newTwoRoutes(t)
	asked, noteAsked := context.WithCancel(t.Context())
	defer noteAsked()
	gate := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case reportsPath:
			noteAsked()
		case sessionPath:
			<-asked.Done()
		}
		box.Handler().ServeHTTP(w, r)
	}))
	t.Cleanup(gate.Close)
	box.url = gate.URL
	opensTheStream(t, start(t, db.URL(), box.sender("auto"), nil), db.Pool())
}

func TestNothingOverflows(t *testing.T) {
	for name, tt := range map[string]struct {
		stream string
		change func(*Config)
	}{
		"with stream: false": {"false", nil},
		"in an ordered lane": {"auto", func(c *Config) { c.Lanes[0].Order = machine.PerKey }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db, box := pgtest.Migrated(t), newTwoRoutes(t)
			start(t, db.URL(), box.sender(tt.stream), tt.change)
			use(t, db.Pool(), "a", 20, "cus_large", "tokens", "1", time.Time{})
			accepted(t, db.Pool(), 20)
			if got := box.streamed(20); len(got) != 0 {
				t.Errorf("the stream has taken %v", got)
			}
		})
	}
	t.Run("in a drain", func(t *testing.T) {
		t.Parallel()
		db, box := pgtest.Migrated(t), newTwoRoutes(t)
		use(t, db.Pool(), "a", 20, "cus_large", "tokens", "1", time.Time{})
		if _, err := build(t, db.URL(), box.sender("auto"), nil).Drain(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := box.streamed(20); len(got) != 0 {
			t.Errorf("the stream has taken %v", got)
		}
	})
}

// Stripe has the events, but its replies are lost. Then the setting changes.
func TestRepeatsKeepTheirRoute(t *testing.T) {
	for _, change := range [][2]string{{"auto", "false"}, {"auto", "true"}, {"true", "auto"}, {"true", "false"}, {"false", "true"}} {
		t.Run(change[0]+" to "+change[1], func(t *testing.T) {
			t.Parallel()
			db, box := pgtest.Migrated(t), newTwoRoutes(t)
			before := start(t, db.URL(), box.sender(change[0]), nil)
			earlier := 0
			if change[0] == "auto" {
				opensTheStream(t, before, db.Pool())
				earlier = 60
			}
			for _, path := range []string{singlePath, streamPath} {
				box.fault(path, 1, fault.Action{Kind: fault.Reset, When: fault.After})
			}
			use(t, db.Pool(), "a", 3, "cus_large", "tokens", "1", time.Time{})
			pgtest.Eventually(t, patience, func() error {
				if box.Totals().Billed == earlier {
					return errors.New("nothing has arrived")
				}
				return nil
			})
			if err := before.stop(); err != nil {
				t.Fatal(err)
			}
			box.ClearFaults()
			db.Exec(t, `UPDATE weir.deliveries SET from_state = state, next_attempt_at = now() WHERE state = 'pending'`)
			start(t, db.URL(), box.sender(change[1]), quickRetries)
			accepted(t, db.Pool(), earlier+3)
			box.streamed(earlier + 3)
			if totals := box.Totals(); totals.Received == totals.Billed {
				t.Errorf("nothing was repeated: %+v", totals)
			}
		})
	}
}

func TestSingleCallsGoOnWithoutTheStream(t *testing.T) {
	t.Run("it gives no token", func(t *testing.T) {
		t.Parallel()
		db, box := pgtest.Migrated(t), newTwoRoutes(t)
		box.fault(sessionPath, 0, fault.Action{Kind: fault.Status, Status: 403})
		r := start(t, db.URL(), box.sender("auto"), nil)
		use(t, db.Pool(), "a", 30, "cus_large", "tokens", "1", time.Time{})
		accepted(t, db.Pool(), 30)
		if s := r.Status().Lanes[0]; len(box.streamed(30)) != 0 || s.Paused != "" || s.StreamFailure == "" || s.LastFailure != nil {
			t.Errorf("%+v", s)
		}
	})
	t.Run("it ceases to take batches", func(t *testing.T) {
		t.Parallel()
		db, box := pgtest.Migrated(t), newTwoRoutes(t)
		r := start(t, db.URL(), box.sender("auto"), nil)
		opensTheStream(t, r, db.Pool())
		box.fault("/v2/billing", 0, fault.Action{Kind: fault.Status, Status: 403})
		use(t, db.Pool(), "a", 30, "cus_large", "tokens", "1", time.Time{})
		accepted(t, db.Pool(), 90)
		if got := box.streamed(90); got["cus_large"] != 0 || r.Status().Lanes[0].Paused != "" {
			t.Errorf("the stream has taken %v: %+v", got, r.Status().Lanes[0])
		}
	})
}

// The application reports to the same meter, so Stripe refuses some calls.
func TestRefusalForOneCustomerIsOnlyThat(t *testing.T) {
	for name, refusal := range map[string]fault.Action{
		"409":                  {Kind: fault.Conflict},
		"endpoint-concurrency": {Kind: fault.RateLimit, Reason: "endpoint-concurrency"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db, box := pgtest.Migrated(t), newTwoRoutes(t)
			r := start(t, db.URL(), box.sender("false"), func(c *Config) {
				c.Policy = machine.Policy{BackoffBase: time.Hour, BackoffMax: time.Hour} // a backoff would never end
			})
			use(t, db.Pool(), "first", 1, "cus_other", "tokens", "1", time.Time{})
			accepted(t, db.Pool(), 1)
			box.fault(singlePath, 8, refusal)
			use(t, db.Pool(), "a", 3, "cus_large", "tokens", "1", time.Time{})
			accepted(t, db.Pool(), 4)
			if s := r.Status().Lanes[0]; s.Activity.Pause != nil || s.Isolated != 0 || s.Activity.Outcomes[exporter.Retry] != 8 {
				t.Errorf("%+v", s)
			}
		})
	}
}

// The lost history has streamed events that the application enqueues again, beside others of that time that it hasn't sent.
func TestLostRoutesAreClearedBySums(t *testing.T) {
	pgtest.Long(t)
	p, box := pairOf(t, pgtest.Majors(t, postgres.MinMajor)[0]), newTwoRoutes(t)
	open := func(url string) *pgxpool.Pool {
		pool, err := pgxpool.New(t.Context(), url)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(pool.Close)
		return pool
	}
	old, promoted := open(p.primary.URL("postgres")), open(p.standby.URL("postgres"))
	r := start(t, p.url, box.sender("auto"), func(c *Config) {
		waitForSums(c, 2*time.Second)
	})
	opensTheStream(t, r, old)
	accepted(t, promoted, 60)
	if err := p.standby.ShutDown(); err != nil {
		t.Fatal(err)
	}
	lost := time.Now().Add(-2 * time.Second)
	if lost.Add(time.Second).Hour() != lost.Hour() {
		lost = lost.Add(-time.Second)
	}
	use(t, old, "again", 10, "cus_again", "tokens", "1", lost)
	use(t, old, "mixed", 10, "cus_mixed", "tokens", "1", lost)
	accepted(t, old, 80)
	if got := box.streamed(80); got["cus_again"] == 0 || got["cus_mixed"] == 0 {
		t.Fatalf("the stream has taken %v", got)
	}
	if err := p.primary.Kill(); err != nil {
		t.Fatal(err)
	}
	if err := p.standby.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := p.standby.Promote(t.Context()); err != nil {
		t.Fatal(err)
	}
	promoted.Reset()
	use(t, promoted, "again", 10, "cus_again", "tokens", "1", lost)
	use(t, promoted, "mixed", 10, "cus_mixed", "tokens", "1", lost)
	use(t, promoted, "unsent", 4, "cus_mixed", "tokens", "1", lost.Add(time.Second))
	use(t, promoted, "quiet", 3, "cus_quiet", "tokens", "1", lost)
	use(t, promoted, "fraction", 1, "cus_fraction", "tokens", "0.5", lost)

	eventually(t, promoted, map[machine.State]int{machine.Accepted: 88})
	box.streamed(88)
	rows, err := promoted.Query(t.Context(), `
SELECT DISTINCT regexp_replace(subject_ref, '\d', '', 'g') || ' ' || split_part(last_error, ':', 1)
  FROM weir.items WHERE starts_with(last_error, 'already_counted') OR subject_ref = 'fraction1' AND id IN (SELECT id FROM weir.deliveries WHERE cleared_at IS NOT NULL)
 ORDER BY 1`)
	var held []string
	var one string
	err = fetch.Of("read", rows, err).Each([]any{&one}, func() error {
		held = append(held, one)
		return nil
	})
	if want := "[again already_counted mixed already_counted]"; err != nil || fmt.Sprint(held) != want {
		t.Errorf("got %v, want %s: %v", held, want, err)
	}
}

// A backup that is only seconds old replaces the server, and looks like a restart. The items that it lacks are enqueued again.
func TestRecentBackupLosesRoutesToo(t *testing.T) {
	pgtest.Long(t)
	box := newTwoRoutes(t)
	original := pgtest.Cluster(t, postgres.Options{Binaries: pgtest.Majors(t, postgres.MinMajor)[0], NoFsync: true})
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(migrations.Up(t.Context(), original.URL("postgres")))
	address, err := proxy.New(fmt.Sprint("127.0.0.1:", original.Port()))
	must(err)
	t.Cleanup(address.Close)
	url := strings.Replace(original.URL("postgres"), fmt.Sprint("127.0.0.1:", original.Port()), address.Address(), 1)
	pool, err := pgxpool.New(t.Context(), url)
	must(err)
	t.Cleanup(pool.Close)
	r := start(t, url, box.sender("auto"), func(c *Config) {
		waitForSums(c, 2*time.Second)
	})
	opensTheStream(t, r, pool)
	backup, err := original.Restore(t.Context(), nil)
	must(err)
	t.Cleanup(func() { _ = backup.Stop() })
	must(backup.ShutDown())
	lost := time.Now().Add(-2 * time.Second)
	use(t, pool, "again", 10, "cus_again", "tokens", "1", lost)
	accepted(t, pool, 70)
	if got := box.streamed(70); got["cus_again"] == 0 {
		t.Fatalf("the stream has taken %v", got)
	}

	must(original.Kill())
	must(backup.Restart(t.Context()))
	address.Lead(fmt.Sprint("127.0.0.1:", backup.Port()))
	pool.Reset()
	pgtest.Eventually(t, time.Minute, func() bool {
		store := r.home.Current()
		return store != nil && store.Home().LostUntil.After(lost)
	})
	use(t, pool, "again", 10, "cus_again", "tokens", "1", lost)
	eventually(t, pool, map[machine.State]int{machine.Accepted: 70})
	box.streamed(70)
}

// waitForSums has the first lane trust its provider's sums after grace.
func waitForSums(c *Config, grace time.Duration) {
	lane := c.Lanes[0]
	sums := clearing.Source{Records: connection.Of(lane.Exporter.(connection.Holder)).Records, Grace: grace}
	c.ties().Lanes = map[string]host.Lane{lane.Name: {Sums: sums}}
}
