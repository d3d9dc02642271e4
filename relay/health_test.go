package relay

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/delivery/due"
	"github.com/weir-relay/weir/internal/delivery/homewatch"
	"github.com/weir-relay/weir/internal/delivery/presence"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// A relay that runs but makes no progress must not report good health.
func TestHealth(t *testing.T) {
	long := stuckAfter + time.Second + 1 // with the timeout of a call
	tests := map[string]struct {
		set     func(l *lane)
		healthy bool
	}{
		"idle":                    {func(*lane) {}, true},
		"ready":                   {func(l *lane) { l.due.Wake(1) }, false},
		"sweep owed":              {func(l *lane) { l.due.Sweep(due.Regular) }, false},
		"waiting for its time":    {func(l *lane) { l.due.Expect([]int64{1}, time.Hour) }, true},
		"held":                    {func(l *lane) { l.flow.Claimed(items("a")) }, false},
		"unsettled":               {func(l *lane) { l.settler.outcomes.add(items("a"), make([]exporter.Outcome, 1)) }, false},
		"paused":                  {func(l *lane) { l.due.Wake(1); trip(l) }, true},
		"paused and unsettled":    {func(l *lane) { l.settler.outcomes.add(items("a"), make([]exporter.Outcome, 1)); trip(l) }, false},
		"being written for long":  {func(l *lane) { l.settler.outcomes.writing, l.settler.outcomes.since = 1, time.Now(); l.progressSoon() }, false},
		"busy and gets somewhere": {func(l *lane) { l.due.Wake(1); l.progressSoon() }, true},
		"one slow call, nothing else": {func(l *lane) {
			l.flow.Claimed(items("a"))
			l.progress.advanced.set(time.Now().Add(2 * time.Second))
		}, true},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := loose(t, &scripted{limits: exporter.Limits{Concurrency: 1, Batch: 1, Timeout: time.Second}})
				r := &Relay{lanes: []*lane{l}, home: &homewatch.Watch{}, peers: &presence.Presence{}, trouble: l.trouble}
				if err := r.Ready(); err == nil {
					t.Error("want it not ready before the database has answered")
				}
				l.progress.advance()
				if err := r.Ready(); err != nil {
					t.Errorf("want it ready, got %v", err)
				}
				tt.set(l)
				time.Sleep(long)
				if err := r.Health(); (err == nil) != tt.healthy {
					t.Errorf("want healthy %v, got %v", tt.healthy, err)
				}
			})
		})
	}
}

// progressSoon makes the lane get somewhere just before the test looks.
func (l *lane) progressSoon() { l.progress.advanced.set(time.Now().Add(stuckAfter)) }

// A settle that waits for a row that somebody else has locked is seen as outcomes that wait.
func TestBlockedSettleIsSeen(t *testing.T) {
	db := pgtest.Migrated(t)
	p := newProvider()
	lock, err := db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Rollback(context.WithoutCancel(t.Context())) //nolint:errcheck // it is over by then
	p.say(func(*machine.Item) exporter.Outcome {
		if _, err := lock.Exec(context.WithoutCancel(t.Context()), `SELECT FROM weir.deliveries WHERE state = 'leased' FOR UPDATE`); err != nil {
			t.Error(err)
		}
		return exporter.Outcome{Kind: exporter.Accepted}
	})
	r := start(t, db.URL(), p, nil)
	r.streams(t)
	enqueue(t, db.Pool(), "", 1)
	pgtest.Eventually(t, patience, func() error {
		l := r.Status().Lanes[0]
		if l.Unsettled != 1 || l.Held != 0 {
			return fmt.Errorf("%+v", l)
		}
		return nil
	})
	if err := lock.Rollback(t.Context()); err != nil {
		t.Fatal(err)
	}
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 1})
}

// The metrics are a contract with dashboards and alerts; none has a label of a tenant.
func TestMetrics(t *testing.T) {
	db := pgtest.Migrated(t)
	registry := prometheus.NewRegistry()
	p := newProvider()
	r := start(t, db.URL(), p, func(c *Config) {
		c.Registerer, c.Replication.StatusInterval = registry, 200*time.Millisecond
	})
	r.streams(t)
	enqueue(t, db.Pool(), "", 10)
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 10})
	want := strings.Fields(`
weir_attention_items{exporter,state}
weir_checkpoint_age_seconds
weir_checkpoint_lag_bytes
weir_claim_batch_size{exporter}
weir_claims_total{exporter,source}
weir_commit_to_send_seconds{exporter}
weir_deliveries_total{exporter,outcome}
weir_delivery_duration_seconds{exporter}
weir_incomplete_items{missing}
weir_isolated_keys{exporter}
weir_items{exporter,state}
weir_items_age_seconds
weir_lane_bills{exporter}
weir_lane_claimed_items{exporter}
weir_lane_concurrency_limit{exporter}
weir_lane_paused{exporter,reason}
weir_lane_queue_items{exporter,kind}
weir_lane_sweep_pending{exporter}
weir_oldest_open_age_seconds{exporter}
weir_outcome_codes_total{code,exporter,outcome}
weir_rate_limit_wait_seconds_total{exporter}
weir_replication_lag_bytes
weir_replication_lag_seconds
weir_replication_reconnects_total
weir_sending_disabled
weir_sent_elsewhere_total{exporter}
weir_settled_items_total{exporter,state}
weir_slot_active
weir_slot_recreations_total{reason}
weir_slot_retained_bytes
weir_slot_wal_status{status}
weir_stale_writes_total{exporter}
weir_state_count_drift
weir_streaming
weir_sweeps_total{exporter}
weir_takeovers_total{exporter,result}
weir_trouble{exporter,step}
weir_unserved_lanes
weir_wakes_missed_total{exporter}
weir_wakes_total{source}`)
	pgtest.Eventually(t, patience, func() error {
		families, err := registry.Gather()
		if err != nil {
			return err
		}
		var got []string
		for _, f := range families {
			var labels []string
			for _, l := range f.GetMetric()[0].GetLabel() {
				labels = append(labels, l.GetName())
			}
			name := f.GetName()
			if len(labels) > 0 {
				name += "{" + strings.Join(labels, ",") + "}"
			}
			got = append(got, name)
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("want\n%s\ngot\n%s", strings.Join(want, "\n"), strings.Join(got, "\n"))
		}
		return nil
	})
}

// tracer counts the statements of a pool, and the sweeps among them: each begins by taking a transaction id. It
// counts the questions for the end of the WAL apart.
type tracer struct{ statements, sweeps, questions atomic.Int64 }

func (c *tracer) TraceQueryStart(ctx context.Context, _ *pgx.Conn, query pgx.TraceQueryStartData) context.Context {
	if strings.Contains(query.SQL, "pg_current_wal_flush_lsn") {
		c.questions.Add(1)
		return ctx
	}
	c.statements.Add(1)
	if strings.Contains(query.SQL, "pg_current_xact_id") {
		c.sweeps.Add(1)
	}
	return ctx
}
func (*tracer) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

// traced is a relay whose statements are counted.
func traced(t *testing.T, url string, e exporter.Exporter, change func(*Config)) (*rig, *tracer) {
	t.Helper()
	config, err := pgxpool.ParseConfig(url)
	if err != nil {
		t.Fatal(err)
	}
	maps.Copy(config.ConnConfig.RuntimeParams, machine.SessionParameters())
	count := &tracer{}
	config.ConnConfig.Tracer = count
	pool, err := pgxpool.NewWithConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	return start(t, url, e, func(c *Config) {
		c.Pool, c.Replication.StatusInterval = pool, time.Hour
		if change != nil {
			change(c)
		}
	}), count
}

// quietFor demands that the relay asks the database nothing for a while, but for the end of the WAL once a second.
func quietFor(t *testing.T, count *tracer, d time.Duration) {
	t.Helper()
	var last, questions int64
	var since time.Time
	pgtest.Eventually(t, patience, func() error {
		if n := count.statements.Load(); n != last || since.IsZero() {
			last, since = n, time.Now()
			questions = count.questions.Load()
		}
		if quiet := time.Since(since); quiet < d {
			return fmt.Errorf("%d statements, the last %v ago", last, quiet)
		}
		return nil
	})
	const afterAnItem = 8 // the lookout asks after 12 ms, and then ever more rarely, down to once a second
	if n, quiet := count.questions.Load()-questions, time.Since(since); n > int64(quiet/time.Second)+afterAnItem {
		t.Errorf("%d questions for the end of the WAL in %v", n, quiet)
	}
}

func TestIdleRelayAsksNothing(t *testing.T) {
	pgtest.Long(t)
	server, pool := private(t, map[string]string{"autovacuum": "off"}) // whatever else writes can make the stream late
	p := newProvider()
	r, count := traced(t, server.URL("postgres"), p, nil)
	r.streams(t)
	enqueue(t, pool, "", 10)
	eventually(t, pool, map[machine.State]int{machine.Accepted: 10})
	quietFor(t, count, 5*time.Second)
	// Nor does it while items wait for their time.
	p.say(func(*machine.Item) exporter.Outcome {
		return exporter.Outcome{Kind: exporter.Retry, Code: "later", After: time.Hour}
	})
	enqueue(t, pool, "later", 10)
	pgtest.Eventually(t, patience, func() bool { return r.Status().Lanes[0].Later == 10 })
	quietFor(t, count, 5*time.Second)
}

// While a transaction that began before hides nothing or something, nobody knows, sweeps are made again a second
// apart, not in a loop.
func TestSweepsAreNotMadeInALoop(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.Migrated(t)
	running, err := db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer running.Rollback(context.WithoutCancel(t.Context())) //nolint:errcheck // it is over by then
	if _, err := running.Exec(t.Context(), `SELECT pg_current_xact_id()`); err != nil {
		t.Fatal(err)
	}
	p := newProvider()
	r, count := traced(t, db.URL(), p, func(c *Config) { c.Replication, c.PollInterval = nil, time.Hour })
	pgtest.Eventually(t, patience, func() bool { return count.sweeps.Load() > 0 })
	begin, before := time.Now(), count.sweeps.Load()
	pgtest.Eventually(t, patience, func() bool { return count.sweeps.Load() >= before+5 })
	if n := count.sweeps.Load() - before; float64(n) > 2*time.Since(begin).Seconds() {
		t.Errorf("want a sweep a second, got %d in %v", n, time.Since(begin))
	}
	if l := r.Status().Lanes[0]; !l.Sweeping {
		t.Error("want the sweep owed while the transaction runs")
	}
	if err := running.Rollback(t.Context()); err != nil {
		t.Fatal(err)
	}
	pgtest.Eventually(t, patience, func() bool { return !r.Status().Lanes[0].Sweeping })
}

// A lane that is kept busy by wakes completes its sweeps all the same, and the other way round.
func TestSweepsAndWakesShareTheLane(t *testing.T) {
	pgtest.Long(t)
	// Any other transaction on the server, such as an ANALYZE, would leave the sweep owed.
	_, pool := private(t, map[string]string{"autovacuum": "off"})
	l := laneAlone(t, LaneConfig{Name: "stripe", Exporter: newProvider()}, machine.NewStore(pool, hasty()))
	enqueue(t, pool, "", 65)
	l.due.Sweep(due.Regular)
	for id := int64(26); id <= 65; id++ { // the first 25 are a backlog without wakes
		l.due.Wake(id)
	}
	for i, want := range [][2]int{{10, 0}, {0, 10}, {10, 0}, {0, 10}, {10, 0}} {
		c, err := l.claimer.claim(t.Context(), l.store, 10)
		if got := [2]int{c.woken, c.swept}; err != nil || got != want {
			t.Fatalf("claim %d: want %v woken and swept, got %v, %v", i+1, want, got, err)
		}
	}
	claimN(t, l, 20, 15) // the rest of the table
	if toDo := l.due.State(); toDo.Sweeping || toDo.Ready == 0 {
		t.Errorf("want the sweep complete while wakes wait, got %+v", toDo)
	}
}
