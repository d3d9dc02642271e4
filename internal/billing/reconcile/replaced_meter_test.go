package reconcile_test

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/stripe/connection"
	"github.com/weir-relay/weir/machine"
)

// replaceMeter deactivates the meter of an event at a time, and gives a new one its event name. The rig's exporter
// isn't told.
func (r *rig) replaceMeter(event, formula string, at time.Time) {
	r.Helper()
	old := sandbox.Meter{EventName: event, Status: "inactive"}
	for _, m := range meters {
		if m.EventName == event {
			old.Formula = m.Formula
		}
	}
	r.sandbox.SetTime(at)
	for _, m := range []sandbox.Meter{old, {ID: "mtr_test_new", EventName: event, Formula: formula}} {
		if err := r.sandbox.Seed(sandbox.Seed{Meters: []sandbox.Meter{m}}); err != nil {
			r.Fatal(err)
		}
	}
	r.sandbox.SetTime(time.Now())
}

func (r *rig) listMeters() {
	r.Helper()
	if err := connection.Of(r.exporter).Records.Ping(r.Context()); err != nil {
		r.Fatal(err)
	}
}

// The first hour is on the earlier meter, the second on both, and the third on the new one.
func TestSumsOfAReplacedMeterCount(t *testing.T) {
	for name, tt := range map[string]struct {
		event, formula string
		before, after  string // the values in the second hour
		at             time.Duration
	}{
		"sum":                        {"tokens", "sum", "20", "300", 3 * minute},
		"count":                      {"calls", "count", "20", "300", 3 * minute},
		"last":                       {"seats", "last", "20", "3", 3 * minute},
		"last, which falls to 0":     {"seats", "last", "20", "0", 3 * minute},
		"last, with an earlier time": {"seats", "last", "20", "300", minute},
		"count becomes sum":          {"calls", "sum", "20", "300", 3 * minute},
		"sum becomes last":           {"tokens", "last", "20", "300", 3 * minute},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, sandbox.Config{})
			use := func(value string, at time.Duration) usage { return usage{"cus_1", tt.event, value, at} }
			ids := r.send(use("7", minute), use("8", 2*minute), use(tt.before, time.Hour+2*minute))
			r.replaceMeter(tt.event, tt.formula, time.Now())
			ids = append(ids, r.send(use(tt.after, time.Hour+tt.at), use("4000", 2*time.Hour))...)
			r.round()
			r.states(machine.Confirmed, ids...)
			r.noDrift()
		})
	}
}

func TestReplacedMeterHidesNoDrop(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	r.send(tokens("100"))
	r.replaceMeter("tokens", "sum", time.Now())
	r.send(tokens("20"))
	r.lose(tokens("3"))
	r.round()
	wantDrift(t, r.drift(), "weir", "123", "120")
}

func TestUncertainItemOnAReplacedMeter(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	r.doubt(tokens("100"), true)
	r.replaceMeter("tokens", "sum", time.Now())
	hours := r.examine(reconcile.Query{Uncertain: true}).Comparisons
	if len(hours) != 1 || hours[0].Doubts[0].Verdict != reconcile.Counted {
		t.Errorf("got %+v", hours)
	}
}

// Another copy of the database has sent the item to the earlier meter.
func TestOldItemOnAReplacedMeter(t *testing.T) {
	for _, tt := range [][2]string{{"tokens", "sum"}, {"calls", "sum"}, {"seats", "sum"}} {
		t.Run(tt[0], func(t *testing.T) {
			r := newRig(t, sandbox.Config{})
			u := usage{"cus_1", tt[0], "100", minute}
			id := r.enqueue(u)
			r.foreign(u)
			r.replaceMeter(tt[0], tt[1], time.Now())
			done, err := r.clearer().Clear(t.Context(), r.store, machine.Age{Memory: time.Nanosecond})
			if err != nil || done.Cleared != 0 {
				t.Errorf("got %+v, %v", done, err)
			}
			r.states(machine.Uncertain, id)
			r.wantSpent(2)
		})
	}
}

// A relay lists the meters once an hour. Until then it would look for the new meter's usage on the earlier one.
func TestRunningRelayLearnsOfANewMeter(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	r.config.Correct = func(_ context.Context, _ pgx.Tx, _ []int64, surplus decimal.Decimal) (bool, error) {
		t.Errorf("a repair bills %s again", surplus.Neg())
		return true, nil
	}
	relay := r.reconciler()
	r.listMeters()
	ids := r.send(tokens("7"))
	r.replaceMeter("tokens", "sum", time.Now())
	ids = append(ids, r.fromLostHistory(tokens("80"), "80"))
	ids = append(ids, r.send(usage{"cus_2", "tokens", "5", minute})...)
	for range 3 {
		r.roundWith(relay)
		r.noDrift()
	}
	r.states(machine.Confirmed, ids...)
}

func TestRequestsForReplacedMeters(t *testing.T) {
	for name, tt := range map[string]struct {
		before func(*rig)
		want   int
	}{
		"no meter was replaced":     {func(*rig) {}, 1},
		"an event was dropped":      {func(r *rig) { r.lose(tokens("3")) }, 1},
		"another meter was":         {func(r *rig) { r.replaceMeter("calls", "count", time.Now()) }, 1},
		"replaced before the usage": {func(r *rig) { r.replaceMeter("tokens", "sum", r.hour.Add(-time.Hour)) }, 1},
		"replaced after it":         {func(r *rig) { r.replaceMeter("tokens", "sum", time.Now()) }, 2},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, sandbox.Config{})
			tt.before(r)
			r.send(tokens("100"))
			// A list that follows an item within milliseconds may be taken for older than it, and is then read again.
			r.age("1 minute")
			r.listMeters()
			before := r.sandbox.Reads()
			r.round()
			if got := r.sandbox.Reads() - before; got != tt.want {
				t.Errorf("got %d requests, want %d", got, tt.want)
			}
			r.wantSpent(int64(tt.want))
		})
	}
}
