package relay

import (
	"context"
	"fmt"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/delivery/due"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// hasty is a policy whose retries come soon.
func hasty() machine.Policy {
	p := machine.DefaultPolicy()
	p.BackoffBase, p.BackoffMax = 50*time.Millisecond, 500*time.Millisecond
	return p
}

// An outage of many rounds eats no more attempts than it takes to notice it, leaves nothing in doubt, and everything
// is billed once in the end.
// An outage must not use up the items' attempts.
func TestProviderOutage(t *testing.T) {
	pgtest.Long(t)
	faults := map[string]func(s *sandbox.Sandbox, on bool){
		"down": func(s *sandbox.Sandbox, on bool) { s.Down(on) },
		"500 after taking it": func(s *sandbox.Sandbox, on bool) {
			s.ClearFaults()
			if on {
				s.AddFault(fault.Rule{Action: fault.Action{Kind: fault.Status, Status: 500, When: fault.After}}) //nolint:errcheck // its rule is right
			}
		},
		"silent": func(s *sandbox.Sandbox, on bool) {
			s.ClearFaults()
			if on {
				s.AddFault(fault.Rule{Action: fault.Action{Kind: fault.Hang}}) //nolint:errcheck // its rule is right
			}
		},
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := pgtest.Migrated(t)
			s := sandbox.New(sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
			server := httptest.NewServer(s.Handler())
			t.Cleanup(server.Close)
			t.Cleanup(s.Close)
			e, err := stripe.New(stripe.Config{Key: "sk_test_weir", URL: server.URL, Rate: -1})
			if err != nil {
				t.Fatal(err)
			}
			policy := hasty()
			policy.MaxAttempts = 3
			noticed, notice := context.WithCancel(t.Context())
			defer notice()
			o := &outage{Keyed: e, noticed: noticed.Done()}
			o.silent.Store(name == "silent")
			r := start(t, db.URL(), o, func(c *Config) { c.Policy = policy })
			r.streams(t)
			fault(s, true)
			const n = 200
			db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
				SELECT 't', g::text, 'test', '1', jsonb_build_object('customer', 'cus_' || g % 50, 'meter', 'tokens', 'value', '1', 'timestamp', extract(epoch FROM now())::bigint)
				  FROM generate_series(1, $1::int) g`, n)
			pgtest.Eventually(t, patience, func() error {
				if got := r.Status().Lanes[0].Paused; got != schedule.Unreachable {
					return fmt.Errorf("paused for %q", got)
				}
				return nil
			})
			notice()
			broke := o.calls.Load()
			pgtest.Eventually(t, patience, func() error {
				if got := o.calls.Load(); got < broke+2 {
					return fmt.Errorf("%d probes", got-broke)
				}
				return nil
			})
			// Items in flight carry their attempt until they are settled.
			var attempts, atRest int
			err = db.Pool().QueryRow(t.Context(), `
				SELECT coalesce(sum(attempts) FILTER (WHERE state <> 'leased'), 0), count(*) FILTER (WHERE NOT open) FROM weir.deliveries`).Scan(&attempts, &atRest)
			if err != nil || attempts > outageAfter || atRest != 0 {
				t.Errorf("want at most %d attempts counted and nothing given up, got %d, %d, %v", outageAfter, attempts, atRest, err)
			}
			if err := r.Health(); err != nil {
				t.Errorf("a paused lane: want it healthy, got %v", err)
			}
			fault(s, false)
			o.silent.Store(false)
			eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: n})
			if got := s.Totals(); got.Billed != n || got.BilledAgain != 0 {
				t.Errorf("want %d billed once, got %+v", n, got)
			}
		})
	}
}

// outage counts the calls of an exporter with keys, and keeps the machine's speed from deciding how they end.
type outage struct {
	exporter.Keyed
	calls atomic.Int32
	// A key's second call waits for noticed. If it overtook the first calls of other keys, it would use one more attempt.
	noticed <-chan struct{}
	called  sync.Map
	// Calls time out soon only while silent is set. Otherwise a busy machine would turn responses into timeouts.
	silent atomic.Bool
}

func (*outage) Remembers() time.Duration { return 24 * time.Hour }

func (o *outage) Deliver(ctx context.Context, items []machine.Item) []exporter.Outcome {
	if _, again := o.called.LoadOrStore(o.Key(&items[0]), true); again {
		<-o.noticed
	}
	o.calls.Add(1)
	if o.silent.Load() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Second)
		defer cancel()
	}
	return o.Keyed.Deliver(ctx, items)
}

// Rate limits must not use up the items' attempts.
func TestRateLimitStorm(t *testing.T) {
	pgtest.Long(t)
	db := pgtest.Migrated(t)
	p := newProvider()
	p.limits.Batch = 1
	var calls atomic.Int32
	p.say(func(*machine.Item) exporter.Outcome {
		if calls.Add(1) <= 40 {
			return exporter.Outcome{Kind: exporter.Retry, Health: exporter.RateLimited, Cost: machine.Waived, Code: "429", After: 200 * time.Millisecond}
		}
		return exporter.Outcome{Kind: exporter.Accepted}
	})
	policy := hasty()
	policy.MaxAttempts = 2
	r := start(t, db.URL(), p, func(c *Config) { c.Policy = policy })
	r.streams(t)
	enqueue(t, db.Pool(), "", 30)
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 30})
	var attempts int
	if err := db.Pool().QueryRow(t.Context(), `SELECT max(attempts) FROM weir.deliveries`).Scan(&attempts); err != nil || attempts != 1 {
		t.Errorf("want one attempt counted, got %d, %v", attempts, err)
	}
}

func TestRefusedKeyPausesTheLane(t *testing.T) {
	db := pgtest.Migrated(t)
	p := newProvider()
	p.limits.Batch = 1
	var valid atomic.Bool
	p.say(func(*machine.Item) exporter.Outcome {
		if !valid.Load() {
			return exporter.Outcome{Kind: exporter.Retry, Health: exporter.Unauthorized, Cost: machine.Unsent, Code: "401"}
		}
		return exporter.Outcome{Kind: exporter.Accepted}
	})
	r := start(t, db.URL(), p, func(c *Config) { c.Policy = hasty() })
	r.streams(t)
	enqueue(t, db.Pool(), "", 50)
	pgtest.Eventually(t, patience, func() error {
		if got := r.Status().Lanes[0].Paused; got != schedule.Unauthorized {
			return fmt.Errorf("paused for %q", got)
		}
		return nil
	})
	if times, items := p.most(); items > p.limits.Concurrency+1 || times > 2 {
		t.Errorf("want few calls before the pause, got %d items, up to %d times", items, times)
	}
	valid.Store(true)
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 50})
	if got := r.Status().Lanes[0].Paused; got != "" {
		t.Errorf("want it open again, got %q", got)
	}
}

// A call that outlasts its lease: the item is sent again, and the late outcome is refused and counted, even if the
// relay has lost its connections meanwhile.
//
// A worker whose item was taken over must not overwrite the newer outcome.
func TestLateOutcomeIsStale(t *testing.T) {
	t.Run("connected", func(t *testing.T) { lateOutcome(t, func(*pgtest.DB) {}) })
	t.Run("connections lost", func(t *testing.T) {
		lateOutcome(t, func(db *pgtest.DB) {
			db.Exec(t, `SELECT pg_terminate_backend(pid) FROM pg_stat_activity
				WHERE datname = current_database() AND backend_type = 'client backend' AND pid <> pg_backend_pid()`)
		})
	})
}

// lateOutcome has a call return after its item was accepted by another, and calls before just before it returns.
func lateOutcome(t *testing.T, before func(*pgtest.DB)) {
	db := pgtest.Migrated(t)
	release := make(chan struct{})
	var calls atomic.Int32
	p := newProvider()
	p.limits.Timeout = 500 * time.Millisecond
	p.during = func(context.Context, []machine.Item) {
		if calls.Add(1) == 1 {
			<-release // whatever its deadline says
		}
	}
	var again atomic.Bool
	p.say(func(it *machine.Item) exporter.Outcome {
		if it.Attempts == 1 {
			return exporter.Outcome{Kind: exporter.Rejected, Code: "late"}
		}
		again.Store(true)
		return exporter.Outcome{Kind: exporter.Accepted, Ref: "second"}
	})
	db.Exec(t, `ALTER TABLE weir.deliveries DISABLE TRIGGER transition`)
	r := start(t, db.URL(), p, nil)
	r.streams(t)
	enqueue(t, db.Pool(), "", 1)
	// Only the first lease ends. With short ones, the second outcome could be late too.
	pgtest.Eventually(t, patience, func() bool { return calls.Load() == 1 })
	db.Exec(t, `UPDATE weir.deliveries SET from_state = state, lease_expires_at = clock_timestamp()`)
	r.lanes[0].due.Sweep(due.Regular)
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 1})
	before(db)
	close(release)
	pgtest.Eventually(t, patience, func() error {
		if got := testutil.ToFloat64(r.lanes[0].observers.metrics.stale); got != 1 {
			return fmt.Errorf("%v stale", got)
		}
		return nil
	})
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 1})
	if !again.Load() {
		t.Error("nothing was sent again")
	}
}

// What was claimed after its last attempt, or past its horizon, is doubted and not sent.
// An item that may have arrived and can't be sent again safely must wait for evidence.
func TestExhaustedItemsAreDoubted(t *testing.T) {
	db := pgtest.Migrated(t)
	policy := hasty()
	policy.MaxAttempts = 2
	enqueue(t, db.Pool(), "", 4)
	db.Exec(t, `UPDATE weir.deliveries SET from_state = state, state = 'leased', attempts = 2, lease_token = 2, lease_owner = 'crashed',
		first_attempt_at = clock_timestamp() - interval '2 seconds', lease_expires_at = clock_timestamp() - interval '1 second' WHERE id IN (1, 2)`)
	db.Exec(t, `UPDATE weir.deliveries SET from_state = state, state = 'leased', attempts = 1, lease_token = 1, lease_owner = 'crashed',
		first_attempt_at = clock_timestamp() - interval '24 hours', lease_expires_at = clock_timestamp() - interval '1 second' WHERE id = 3`)
	p := newProvider()
	p.limits.Timeout = time.Second
	start(t, db.URL(), p, func(c *Config) { c.Policy = policy })
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 1, machine.Uncertain: 3})
	if got := fmt.Sprint(p.sentInOrder()); got != "[4]" {
		t.Errorf("want only item 4 sent, got %v", got)
	}
}

// What a lane sends to may forget identifiers earlier than the policy assumes.
func TestLaneHasItsOwnHorizon(t *testing.T) {
	db := pgtest.Migrated(t)
	enqueue(t, db.Pool(), "", 2)
	db.Exec(t, `UPDATE weir.deliveries SET from_state = state, state = 'leased', attempts = 1, lease_token = 1, lease_owner = 'crashed',
		first_attempt_at = clock_timestamp() - interval '1 hour', lease_expires_at = clock_timestamp() - interval '1 second' WHERE id = 1`)
	p := newProvider()
	start(t, db.URL(), p, func(c *Config) { c.Lanes[0].Horizon = 30 * time.Minute })
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 1, machine.Uncertain: 1})
	if got := fmt.Sprint(p.sentInOrder()); got != "[2]" {
		t.Errorf("want only item 2 sent, got %v", got)
	}
}

// The database goes away while outcomes wait to be written, and comes back.
func TestDatabaseOutage(t *testing.T) {
	pgtest.Long(t)
	server, pool := private(t, nil)
	url := server.URL("postgres")
	p := newProvider()
	inCall, release := make(chan struct{}), make(chan struct{})
	var once atomic.Bool
	p.during = func(context.Context, []machine.Item) {
		if once.CompareAndSwap(false, true) {
			close(inCall)
			<-release
		}
	}
	r := start(t, url, p, nil)
	r.streams(t)
	enqueue(t, pool, "", 100)
	<-inCall
	pgtest.Eventually(t, patience, func() bool { _, items := p.most(); return items == 100 }) // no claim loses its reply
	if err := server.Crash(); err != nil {
		t.Fatal(err)
	}
	close(release)
	pgtest.Eventually(t, patience, func() error {
		if l := r.Status().Lanes[0]; l.Unsettled == 0 {
			return fmt.Errorf("no outcome waits: %+v", l)
		}
		return nil
	})
	if err := server.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	pool.Reset()
	pgtest.Eventually(t, patience, func() error {
		_, err := pool.Exec(t.Context(), insertSQL, "more", 100)
		return err
	})
	eventually(t, pool, map[machine.State]int{machine.Accepted: 200})
	if times, items := p.most(); times != 1 || items != 200 {
		t.Errorf("want 200 items sent once, got %d, one of them %d times", items, times)
	}
	r.streams(t)
}
