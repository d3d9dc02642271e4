package relay

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/homewatch"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// values reads all series, as name{label="value"}; of histograms the count.
func values(t *testing.T, registry *prometheus.Registry) map[string]float64 {
	t.Helper()
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			var labels []string
			for _, l := range m.GetLabel() {
				if l.GetValue() != "" {
					labels = append(labels, fmt.Sprintf("%s=%q", l.GetName(), l.GetValue()))
				}
			}
			series := strings.TrimPrefix(f.GetName(), "weir_")
			if len(labels) > 0 {
				series += "{" + strings.Join(labels, ",") + "}"
			}
			switch {
			case m.Gauge != nil:
				out[series] = m.Gauge.GetValue()
			case m.Counter != nil:
				out[series] = m.Counter.GetValue()
			case m.Histogram != nil:
				out[series] = float64(m.Histogram.GetSampleCount())
			}
		}
	}
	return out
}

const some = -1 // a value above zero

// Every metric has the value that its situation calls for. The situations follow each other on one relay.
func TestMetricValues(t *testing.T) {
	pgtest.Long(t)
	server, pool := private(t, nil)
	registry := prometheus.NewRegistry()
	p := newProvider()
	p.limits.Batch = 1
	p.say(func(it *machine.Item) exporter.Outcome {
		kind := map[string]exporter.Outcome{
			"uncertain":   {Kind: exporter.Uncertain, Code: "lost"},
			"rejected":    {Kind: exporter.Rejected, Code: "made-up by the provider"},
			"quarantined": {Kind: exporter.Quarantined, Code: "http_400"},
			"retry":       {Kind: exporter.Retry, Code: "http_503", After: time.Hour},
			"unreachable": {Kind: exporter.Retry, Health: exporter.Unreachable, Code: "http_503", After: time.Hour},
			"refused":     {Kind: exporter.Retry, Health: exporter.Unauthorized, Code: "http_401", After: time.Hour},
		}
		for prefix, o := range kind {
			if strings.HasPrefix(it.SubjectRef, prefix) {
				return o
			}
		}
		return exporter.Outcome{Kind: exporter.Accepted}
	})
	r := start(t, server.URL("postgres"), keyedProvider{p}, func(c *Config) {
		c.Registerer, c.Replication.StatusInterval = registry, 200*time.Millisecond
	})
	r.streams(t)
	shown := map[string]bool{}
	var release chan struct{}
	for _, tt := range []struct {
		situation string
		do        func()
		want      map[string]float64
		absent    []string
	}{
		{"streaming, nothing to do", func() {}, map[string]float64{
			"streaming": 1, "slot_active": 1, `slot_wal_status{status="reserved"}`: 1, "slot_retained_bytes": some, "replication_lag_seconds": 0, "items_age_seconds": 0,
			`oldest_open_age_seconds{exporter="stripe"}`: 0, `attention_items{exporter="stripe",state="uncertain"}`: 0, "sending_disabled": 0, "unserved_lanes": 0,
			`lane_concurrency_limit{exporter="stripe"}`: 8, `lane_sweep_pending{exporter="stripe"}`: 0, `sweeps_total{exporter="stripe"}`: some, `incomplete_items{missing="delivery"}`: 0,
			`trouble{exporter="stripe",step="claim"}`: 0, `trouble{step="look"}`: 0, `slot_recreations_total{reason="slot_lost"}`: 0, "state_count_drift": 0,
			`lane_bills{exporter="stripe"}`: 0,
		}, nil},
		{"one item of each kind", func() {
			for _, kind := range []string{"accepted", "uncertain", "rejected", "quarantined", "retry"} {
				insertFor(t, pool, kind, kind, "stripe")
			}
		}, map[string]float64{
			`items{exporter="stripe",state="accepted"}`: 1, `items{exporter="stripe",state="uncertain"}`: 1, `items{exporter="stripe",state="pending"}`: 1,
			`attention_items{exporter="stripe",state="uncertain"}`: 1, `attention_items{exporter="stripe",state="rejected"}`: 1, `attention_items{exporter="stripe",state="quarantined"}`: 1,
			`deliveries_total{exporter="stripe",outcome="accepted"}`: 1, `deliveries_total{exporter="stripe",outcome="retry"}`: 1,
			`outcome_codes_total{code="other",exporter="stripe",outcome="rejected"}`: 1, `outcome_codes_total{code="http_503",exporter="stripe",outcome="retry"}`: 1,
			`settled_items_total{exporter="stripe",state="rejected"}`: 1, `wakes_total{source="insert"}`: 5, `claims_total{exporter="stripe",source="wake"}`: some,
			`claim_batch_size{exporter="stripe"}`: some, `commit_to_send_seconds{exporter="stripe"}`: 5, `delivery_duration_seconds{exporter="stripe"}`: 5,
			`lane_queue_items{exporter="stripe",kind="timer"}`: 1, `oldest_open_age_seconds{exporter="stripe"}`: some, `checkpoint_age_seconds`: some,
			`takeovers_total{exporter="stripe",result="requeued"}`: 0,
		}, nil},
		{"a call under way", func() {
			var blocked interface{ Load() int32 }
			release, blocked = blocking(p)
			insertFor(t, pool, "slow", "slow", "stripe")
			pgtest.Eventually(t, patience, func() bool { return blocked.Load() == 1 })
		}, map[string]float64{`lane_claimed_items{exporter="stripe"}`: 1}, nil},
		{"its item was claimed again meanwhile", func() {
			alter(t, pool, `UPDATE weir.deliveries SET lease_token = lease_token + 1, from_state = 'leased' WHERE state = 'leased'`)
			close(release)
		}, map[string]float64{`lane_claimed_items{exporter="stripe"}`: 0, `stale_writes_total{exporter="stripe"}`: 1}, nil},
		{"an item whose lane nobody has", func() {
			insertFor(t, pool, "a", "nobody", "nobody")
			if err := r.peers.Report(t.Context()); err != nil {
				t.Error(err)
			}
		}, map[string]float64{"unserved_lanes": 1}, nil},
		{"a key that was refused", func() { insertFor(t, pool, "refused", "refused", "stripe") },
			map[string]float64{`lane_paused{exporter="stripe",reason="unauthorized"}`: 1, `lane_paused{exporter="stripe",reason="unreachable"}`: 0}, nil},
		{"the provider fails on one customer", func() {
			p.say(func(*machine.Item) exporter.Outcome { return exporter.Outcome{Kind: exporter.Accepted} })
			r.lanes[0].flow.Learn(schedule.Call{Probe: true}, []exporter.Outcome{{Health: exporter.Healthy}}, time.Now())
			for range keyFailsFor {
				r.lanes[0].flow.Learn(schedule.Call{Key: "poor", Domain: "poor"}, []exporter.Outcome{{Health: exporter.Unreachable}}, time.Now())
			}
		}, map[string]float64{`isolated_keys{exporter="stripe"}`: 1, `lane_paused{exporter="stripe",reason="unauthorized"}`: 0}, nil},
		{"the provider had an item before it was sent", func() {
			p.say(func(*machine.Item) exporter.Outcome {
				return exporter.Outcome{Kind: exporter.Accepted, Code: exporter.Duplicate}
			})
			insertFor(t, pool, "twin", "twin", "stripe")
		}, map[string]float64{`sent_elsewhere_total{exporter="stripe"}`: some}, nil},
		{"a slot that somebody dropped", func() {
			pgtest.Eventually(t, patience, func() error { // the relay may be back before the slot is dropped
				alter(t, pool, `SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots`)
				_, err := pool.Exec(t.Context(), `SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots`)
				return err
			})
		}, map[string]float64{`slot_recreations_total{reason="slot_missing"}`: 1, "replication_reconnects_total": some, "streaming": 1}, nil},
		{"the database is away", func() {
			if err := server.Crash(); err != nil {
				t.Fatal(err)
			}
		}, map[string]float64{`trouble{step="look"}`: 1, "streaming": 0, "replication_lag_seconds": some},
			[]string{"oldest_open_age_seconds", "attention_items", "items", "incomplete_items", "replication_lag_bytes", "checkpoint_age_seconds"}},
		{"it is back", func() {
			if err := server.Restart(t.Context()); err != nil {
				t.Fatal(err)
			}
		}, map[string]float64{`trouble{step="look"}`: 0, "streaming": 1, `attention_items{exporter="stripe",state="uncertain"}`: 1}, nil},
		{"it is a copy of another one", func() { r.home.Update(nil, homewatch.Status{Kind: home.Dump, Away: true}) }, map[string]float64{"sending_disabled": 1}, nil},
	} {
		tt.do()
		pgtest.Eventually(t, patience, func() error {
			got := values(t, registry)
			for series, want := range tt.want {
				name, _, _ := strings.Cut(series, "{")
				shown[name] = true
				if v, there := got[series]; !there || want == some && v <= 0 || want != some && v != want {
					return fmt.Errorf("%s: %s is %v (%v), want %v", tt.situation, series, v, there, want)
				}
			}
			for series := range got {
				if name, _, _ := strings.Cut(series, "{"); slices.Contains(tt.absent, name) {
					return fmt.Errorf("%s: %s has a value", tt.situation, series)
				}
			}
			return nil
		})
	}
	// These have their values in TestWakesBeforeTheRowsAreVisible, TestWaitForTheRateIsCounted and TestGaugesOfAStatus.
	others := []string{"wakes_missed_total", "rate_limit_wait_seconds_total", "checkpoint_lag_bytes", "replication_lag_bytes", "slot_safe_wal_bytes"}
	for series := range values(t, registry) {
		if name, _, _ := strings.Cut(series, "{"); !shown[name] && !slices.Contains(others, name) {
			t.Errorf("no situation shows a value of weir_%s", name)
		}
	}
}

func alter(t *testing.T, pool *pgxpool.Pool, sql string, args ...any) {
	t.Helper()
	if _, err := pool.Exec(t.Context(), sql, args...); err != nil {
		t.Fatal(err)
	}
}

func insertFor(t *testing.T, pool *pgxpool.Pool, tenant, ref, lane string) {
	t.Helper()
	alter(t, pool, `INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload) VALUES ($1, $2, $3, 'test', '1', '{}')`, tenant, ref, lane)
}

// A failure is logged once, however many steps it affects and however often, and its end is logged too.
func TestTroubleIsToldOnce(t *testing.T) {
	var said strings.Builder
	log := logTo(&said)
	var trouble troubles
	for range 100 {
		trouble.failed(log, "stripe", StepClaim, "items were not claimed", errors.New("no route"))
	}
	if n := strings.Count(said.String(), "level=ERROR"); n != 1 {
		t.Errorf("told %d times:\n%s", n, said.String())
	}
	if got := trouble.list(); len(got) != 1 || got[0].Step != StepClaim || got[0].Lane != "stripe" {
		t.Errorf("got %v", got)
	}
	trouble.works(log, "stripe", StepClaim)
	if got := trouble.list(); len(got) != 0 {
		t.Errorf("got %v", got)
	}
}

// Items that wait for a person are logged by the first of a kind, and then as a count every minute.
func TestFallenItemsAreTold(t *testing.T) {
	var said strings.Builder
	f := notices{log: logTo(&said)}
	now := time.Now()
	for i := range 50 {
		f.noteParked(parkReason{machine.Rejected, "invalid_value"}, int64(i+1), now)
	}
	f.noteParked(parkReason{machine.Uncertain, "exhausted"}, 99, now)
	f.flush(now.Add(itemWarningEvery))
	f.flush(now.Add(2 * itemWarningEvery))
	for _, want := range []string{"state=rejected code=invalid_value items=1 item=1", "state=uncertain code=exhausted items=1 item=99", "state=rejected code=invalid_value items=49 item=50"} {
		if strings.Count(said.String(), want) != 1 {
			t.Errorf("want %q once in\n%s", want, said.String())
		}
	}
	if n := strings.Count(said.String(), "\n"); n != 3 {
		t.Errorf("want 3 lines, got\n%s", said.String())
	}
}

// A relay that hasn't heard of the database says neither that it delivers nor that it is ready.
func TestReadyMeansThatTheDatabaseHasAnswered(t *testing.T) {
	server, pool := private(t, nil)
	pool.Close()
	if err := server.Crash(); err != nil {
		t.Fatal(err)
	}
	ready := make(chan struct{})
	r := start(t, server.URL("postgres"), newProvider(), func(c *Config) { c.OnReady = func() { close(ready) } })
	pgtest.Eventually(t, patience, func() bool { return len(r.Status().Troubles) > 0 })
	select {
	case <-ready:
		t.Error("ready without a database")
	default:
	}
	if err := server.Restart(context.WithoutCancel(t.Context())); err != nil {
		t.Fatal(err)
	}
	<-ready
	if err := r.Ready(); err != nil {
		t.Error(err)
	}
}

func logTo(said *strings.Builder) *slog.Logger { return slog.New(slog.NewTextHandler(said, nil)) }

// The log and the metrics name the reasons for which a claim bars an item, whatever the exporter.
func TestBarredItemsKeepTheirCodes(t *testing.T) {
	for _, code := range []string{"repeated", "removed"} {
		outcome, _ := new(sender).withhold(&machine.Item{Barred: code})
		if got := newCodeLabels(nil).of(outcome.Code); got != code {
			t.Errorf("got the label %s, want %s", got, code)
		}
	}
}
