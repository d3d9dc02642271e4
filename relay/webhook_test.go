package relay

import (
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/webhook"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// webhookTo returns a webhook exporter with default settings, but for its timeout.
func webhookTo(t *testing.T, server *httptest.Server, timeout time.Duration) exporter.Exporter {
	t.Helper()
	settings := webhook.Defaults()
	settings.URL = server.URL
	settings.Networks = []string{"127.0.0.0/8"}
	settings.Timeout = timeout
	e, err := webhook.New(*settings)
	if err != nil {
		t.Fatal(err)
	}
	return e
}

func serve(t *testing.T, handle http.HandlerFunc) *httptest.Server {
	server := httptest.NewServer(handle)
	t.Cleanup(server.Close)
	return server
}

func attemptsUsed(t *testing.T, db *pgtest.DB) (attempts int) {
	t.Helper()
	const used = `SELECT sum(attempts - (state IN ('leased', 'accepted'))::int) FROM weir.deliveries`
	if err := db.Pool().QueryRow(t.Context(), used).Scan(&attempts); err != nil {
		t.Fatal(err)
	}
	return attempts
}

// Two relays don't bury a receiver with few workers, which goes on working for calls that have timed out.
func TestSlowWebhookGetsWhatItCanTake(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	const items, service, timeout = 80, 500 * time.Millisecond, 6 * time.Second
	workers := make(chan struct{}, 2)
	var requests atomic.Int32
	server := serve(t, func(http.ResponseWriter, *http.Request) {
		requests.Add(1)
		workers <- struct{}{}
		time.Sleep(service) // the receiver's work
		<-workers
	})
	db := pgtest.Migrated(t)
	start(t, db.URL(), webhookTo(t, server, timeout), nil).streams(t)
	start(t, db.URL(), webhookTo(t, server, timeout), nil)
	enqueue(t, db.Pool(), "", items)
	pgtest.Eventually(t, 4*patience, func() error {
		got, err := states(t.Context(), db.Pool())
		if n := requests.Load(); n > items+items/10 {
			t.Fatalf("%d requests for %d items, which are %v", n, items, got)
		}
		if err == nil && got[machine.Accepted] < items {
			err = fmt.Errorf("the items are %v", got)
		}
		return err
	})
}

// An outage uses no attempts of a lane with few items, pauses the lane, and the log names its cause.
func TestQuietLaneSeesAnOutage(t *testing.T) {
	for name, tt := range map[string]struct {
		items, relays int
		key           string
		onlyPosts     bool // the receiver passes the check
	}{
		"one item":                        {items: 1, relays: 1},
		"one item with a key, two relays": {items: 1, relays: 2, key: "k"},
		"five items, and only posts fail": {items: 5, relays: 1, onlyPosts: true},
	} {
		t.Run(name, func(t *testing.T) {
			if tt.relays > 1 {
				pgtest.Long(t)
			}
			var up atomic.Bool
			var posts atomic.Int32
			server := serve(t, func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodPost {
					posts.Add(1)
				}
				if !up.Load() && (r.Method == http.MethodPost || !tt.onlyPosts) {
					w.WriteHeader(http.StatusServiceUnavailable)
				}
			})
			db := pgtest.Migrated(t)
			log := &lines{}
			var relays []*rig
			for range tt.relays {
				relays = append(relays, start(t, db.URL(), webhookTo(t, server, patience), func(c *Config) {
					c.Policy = hasty()
					c.Policy.MaxAttempts = 2
					c.Logger = slog.New(slog.NewTextHandler(log, nil))
				}))
			}
			db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, order_key, mode, mapping_version, payload)
				SELECT 't', g::text, nullif($2::text, ''), 'test', '1', '{}' FROM generate_series(1, $1::int) g`, tt.items, tt.key)
			pgtest.Eventually(t, patience, func() bool {
				paused := false
				for _, r := range relays {
					if sender := r.lanes[0].sender; sender.flow.MayBeDown() {
						sender.checkForOutage(t.Context()) // as its job does every 15 seconds
					}
					lane := r.Status().Lanes[0]
					paused = paused || lane.Paused == schedule.Unreachable && lane.Activity.Pause != nil
				}
				return paused && int(posts.Load()) > 2*tt.items && logged(log, "lane can't send", "http_503")
			})
			up.Store(true)
			eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: tt.items})
			if used := attemptsUsed(t, db); used != 0 {
				t.Errorf("%d attempts are used", used)
			}
		})
	}
}

// An item for which a working receiver fails pauses nothing. It keeps its attempts while it is alone, and uses them up once
// the receiver takes others.
func TestPoisonedItemOfAQuietLane(t *testing.T) {
	var failures atomic.Int32
	server := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), "poison") {
			failures.Add(1)
			w.WriteHeader(http.StatusInternalServerError)
		}
	})
	db := pgtest.Migrated(t)
	log := &lines{}
	r := start(t, db.URL(), webhookTo(t, server, patience), func(c *Config) {
		c.Policy = machine.Policy{MaxAttempts: machine.DefaultPolicy().MaxAttempts, BackoffMax: 5 * time.Millisecond}
		c.Logger = slog.New(slog.NewTextHandler(log, nil))
	})
	db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
		VALUES ('t', 'bad', 'test', '1', '{"poison": true}')`)
	pgtest.Eventually(t, patience, func() bool { return int(failures.Load()) > machine.DefaultPolicy().MaxAttempts })
	r.lanes[0].sender.checkForOutage(t.Context())
	if lane := r.Status().Lanes[0]; lane.Isolated != 1 || lane.Longest[0].Code != "http_500" || !logged(log, "keeps failing", "http_500") {
		t.Errorf("nothing names the item's error: %+v", lane)
	}
	others := 0
	pgtest.Eventually(t, patience, func() bool {
		others++
		enqueue(t, db.Pool(), fmt.Sprint(others, "-"), 1)
		got, _ := states(t.Context(), db.Pool())
		return got[machine.Uncertain] == 1
	})
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: others, machine.Uncertain: 1})
	if logged(log, "lane can't send", "") {
		t.Error("the lane was paused")
	}
}

// If the user has set max_attempts, that ends the retries of a lone item too, and its key goes on.
func TestSetAttemptsParkALoneItem(t *testing.T) {
	const attempts = 5
	var failures atomic.Int32
	server := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), "poison") {
			failures.Add(1)
			w.WriteHeader(http.StatusInternalServerError)
		}
	})
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, order_key, mode, mapping_version, payload)
		VALUES ('t', 'bad', 'k', 'test', '1', '{"poison": true}'), ('t', 'good', 'k', 'test', '1', '{}')`)
	start(t, db.URL(), webhookTo(t, server, patience), func(c *Config) {
		c.Policy = machine.Policy{MaxAttempts: attempts, BackoffMax: 5 * time.Millisecond}
		c.Lanes[0].Order = machine.PerKey
	})
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 1, machine.Uncertain: 1})
	if n := failures.Load(); n != attempts {
		t.Errorf("it was sent %d times, want %d", n, attempts)
	}
}

// Two items that fail are no lone item, even if another relay makes the calls for one of them.
func TestSetAttemptsParkNothingInAnOutage(t *testing.T) {
	for _, order := range []machine.Order{machine.BestEffort, machine.PerKey} {
		var failures atomic.Int32
		server := serve(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodHead || failures.Add(1) <= 10 {
				w.WriteHeader(http.StatusInternalServerError)
			}
		})
		db := pgtest.Migrated(t)
		enqueue(t, db.Pool(), "item", 2)
		db.Exec(t, `UPDATE weir.deliveries SET state = 'leased', from_state = state, attempts = 1, lease_token = 1, lease_owner = 'other',
			first_attempt_at = now(), lease_expires_at = now() + interval '1 hour' WHERE id = 2`)
		start(t, db.URL(), webhookTo(t, server, patience), func(c *Config) {
			c.Policy = machine.Policy{MaxAttempts: 3, BackoffMax: 5 * time.Millisecond}
			c.Lanes[0].Order = order
		})
		eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 1, machine.Leased: 1})
	}
}

// An item that has failed often by itself is sent soon after an outage all the same.
func TestOutageHasTheShortestBackoff(t *testing.T) {
	policy := machine.DefaultPolicy()
	item := &machine.Item{Attempts: 10}
	outcome := &exporter.Outcome{Kind: exporter.Retry, Health: exporter.Unreachable, Cost: machine.Waived}
	if delay := retryDelay(item, outcome, policy); delay > policy.BackoffBase*5/4 {
		t.Errorf("in an outage it waits for %v", delay)
	}
	outcome.Cost = machine.Counted
	if delay := retryDelay(item, outcome, policy); delay < policy.BackoffMax {
		t.Errorf("after its own failure it waits for %v", delay)
	}
}

// An item whose connection timed out doesn't wait a second time. One that was refused at once, or may have arrived, waits.
func TestWaitingForAConnectionCountsAsBackoff(t *testing.T) {
	policy := machine.DefaultPolicy()
	for name, tt := range map[string]struct {
		cost  machine.Cost
		took  time.Duration
		waits bool
	}{
		"no connection in time": {cost: machine.Unsent, took: 8 * time.Second},
		"connection refused":    {cost: machine.Unsent, took: time.Millisecond, waits: true},
		"no response in time":   {cost: machine.Waived, took: 8 * time.Second, waits: true},
	} {
		outcome := &exporter.Outcome{Kind: exporter.Retry, Health: exporter.Unreachable, Cost: tt.cost}
		delay := retryDelay(&machine.Item{Attempts: 1, Took: tt.took}, outcome, policy)
		if waits := delay > policy.BackoffBase/2; delay <= 0 || waits != tt.waits {
			t.Errorf("%s: it waits for %v", name, delay)
		}
	}
}

// logged reports whether a line of the log has both a message and a code.
func logged(log *lines, message, code string) bool {
	for line := range strings.Lines(log.String()) {
		if strings.Contains(line, message) && strings.Contains(line, code) {
			return true
		}
	}
	return false
}
