package relay

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication"
)

const absent = -2 // no value

// shows returns an error unless the series have these values.
func shows(t *testing.T, registry *prometheus.Registry, want map[string]float64) error {
	got := values(t, registry)
	for series, w := range want {
		v, there := got[series]
		if there == (w == absent) || w == some && v <= 0 || w >= 0 && v != w {
			return fmt.Errorf("%s is %v (%v), want %v", series, v, there, w)
		}
	}
	return nil
}

func TestCountsDontDependOnWhoStreams(t *testing.T) {
	db := pgtest.Migrated(t)
	leads, stands := prometheus.NewRegistry(), prometheus.NewRegistry()
	with := func(owner string, registry *prometheus.Registry) func(*Config) {
		return func(c *Config) {
			c.Owner, c.Registerer, c.Replication.StatusInterval = owner, registry, 200*time.Millisecond
		}
	}
	start(t, db.URL(), newProvider(), with("leads", leads)).streams(t)
	db.Exec(t, `DROP TABLE weir.audits`) // the standby must not need to count
	start(t, db.URL(), newProvider(), with("stands", stands))
	for n := range 3 {
		enqueue(t, db.Pool(), fmt.Sprint(n), 5*min(n, 1))
		for _, registry := range []*prometheus.Registry{leads, stands} {
			pgtest.Eventually(t, patience, func() error {
				return shows(t, registry, map[string]float64{`items{exporter="stripe",state="accepted"}`: float64(5 * n), `items{exporter="stripe",state="pending"}`: 0})
			})
		}
	}
}

// If nobody streams, the checkpoint is out of date, and the audit counts.
func TestCountsWithoutAStream(t *testing.T) {
	db := pgtest.Migrated(t)
	former := start(t, db.URL(), newProvider(), nil)
	former.streams(t)
	if err := former.stop(); err != nil {
		t.Fatal(err)
	}
	r := build(t, db.URL(), newProvider(), nil)
	if r.copyCounts(t.Context()) {
		t.Error("a relay that nobody scrapes counts")
	}
	r.scraped.Store(time.Now().Unix())
	pgtest.Eventually(t, patience, func() bool { return r.copyCounts(t.Context()) }) // the server frees the slot a moment later
	counts := func(rest time.Duration, want int64) {
		t.Helper()
		if err := r.auditItems(t.Context(), rest, true); err != nil {
			t.Fatal(err)
		}
		if got := r.stateCounts.Load().counts.Get("stripe", machine.Pending); got != want {
			t.Fatalf("want %d pending, got %d", want, got)
		}
	}
	enqueue(t, db.Pool(), "a", 3)
	db.Exec(t, `DELETE FROM weir.audits`)
	counts(time.Hour, 3)
	enqueue(t, db.Pool(), "b", 4)
	counts(time.Hour, 3)
	counts(0, 7)
}

func TestPollingRelayHasCounts(t *testing.T) {
	pgtest.Long(t)
	db, registry := pgtest.Migrated(t), prometheus.NewRegistry()
	enqueue(t, db.Pool(), "", 3)
	start(t, db.URL(), newProvider(), func(c *Config) { c.Registerer, c.Replication = registry, nil })
	pgtest.Eventually(t, patience, func() error {
		return shows(t, registry, map[string]float64{`items{exporter="stripe",state="accepted"}`: 3})
	})
}

// The database has the time of the next recount, so a restart doesn't put it off.
func TestRecountIsDueAfterARestart(t *testing.T) {
	db := pgtest.Migrated(t)
	r := start(t, db.URL(), newProvider(), nil)
	r.streams(t)
	log := slog.New(slog.NewTextHandler(t.Output(), nil))
	runUntil := func(condition string) {
		t.Helper()
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { job.Run(ctx, log, r.recount(10*time.Millisecond)) })
		defer running.Wait()
		defer cancel()
		pgtest.Eventually(t, patience, func() error {
			var met bool
			var row string
			err := db.Pool().QueryRow(ctx, `
				SELECT (next_at > now() + interval '5 hours' AND `+condition+`) IS TRUE,
				       format('due in %s, with the result %L', next_at - now(), result)
				  FROM weir.audits
				 WHERE kind LIKE 'counts/%'`).Scan(&met, &row)
			if err == nil && !met {
				return fmt.Errorf("the recount is %s", row)
			}
			return err
		})
	}
	runUntil(`at IS NULL`)
	db.Exec(t, `UPDATE weir.audits SET next_at = '2000-01-01'`)
	runUntil(`result ->> 'drift' = '0'`)
}

// Gauges whose exact value no situation can fix are those of the status, and absent if that is out of date.
func TestGaugesOfAStatus(t *testing.T) {
	safe, oldest := int64(3), 9.0
	s := Status{
		Stream:     &replication.Status{Mode: replication.Streaming, LagBytes: 2, SlotAt: time.Now().Add(time.Hour), Slot: replication.SlotInfo{SafeBytes: &safe, RetainedBytes: 4}},
		Checkpoint: &checkpoint.Checkpoint{LSN: 105, Confirmed: 100, Drift: 6},
		Halves:     HalvesStatus{Unstaged: 7, Orphaned: 8},
		Lanes:      []LaneStatus{{Name: "line", Order: machine.StopTheLine, OldestSeconds: &oldest, Sweeping: true}},
	}
	c, registry := &collector{&Relay{}}, prometheus.NewRegistry()
	c.relay.audited.Store(true)
	c.relay.stateCounts.Store(&stateCounts{counts: machine.Counts{}})
	s.Forgotten = []checkpoint.ForgottenSlot{{Name: "old", RetainedBytes: 10}}
	registry.MustRegister(prometheus.CollectorFunc(func(out chan<- prometheus.Metric) { c.metrics(s).Collect(out) }))
	read := map[string]float64{
		"replication_lag_bytes": 2, "slot_safe_wal_bytes": 3, "slot_retained_bytes": 4, "checkpoint_lag_bytes": 5, "state_count_drift": 6,
		`incomplete_items{missing="delivery"}`: 7, `incomplete_items{missing="intent"}`: 8, `oldest_open_age_seconds{exporter="line"}`: 9,
		`lane_paused{exporter="line",reason="halted"}`: 0, `items{exporter="line",state="pending"}`: 0,
	}
	want := map[string]float64{`forgotten_slot_retained_bytes{slot="old"}`: 10, `lane_sweep_pending{exporter="line"}`: 1}
	maps.Copy(want, read)
	if err := shows(t, registry, want); err != nil {
		t.Error(err)
	}
	s.Stream.Mode, s.Stream.SlotAt, s.Lanes[0].OldestSeconds = replication.Failing, time.Now().Add(-time.Hour), nil
	for series := range read {
		want[series] = absent
	}
	if err := shows(t, registry, want); err != nil {
		t.Errorf("without the database: %v", err)
	}
}

func TestWaitForTheRateIsCounted(t *testing.T) {
	db := pgtest.Migrated(t)
	p, registry := newProvider(), prometheus.NewRegistry()
	p.limits.Batch, p.limits.Concurrency, p.limits.Rate = 1, 8, 1
	enqueue(t, db.Pool(), "", 100)
	start(t, db.URL(), p, func(c *Config) { c.Registerer, c.Replication = registry, nil })
	pgtest.Eventually(t, patience, func() bool { return values(t, registry)[`rate_limit_wait_seconds_total{exporter="stripe"}`] >= 0.5 })
}
