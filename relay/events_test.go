package relay

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// Metrics, hooks, activity, pace and the log agree about one call: it has two outcomes of each kind, and another relay
// takes over one of the accepted items meanwhile.
func TestObserversAgree(t *testing.T) {
	db := pgtest.Migrated(t)
	p := newProvider()
	p.say(everyKind)
	p.during = func(context.Context, []machine.Item) {
		db.Exec(t, `UPDATE weir.deliveries SET from_state = state, lease_token = lease_token + 1, lease_owner = 'other' WHERE id = 10`)
	}
	registry, hooks, log := prometheus.NewRegistry(), &lines{}, &lines{}
	r := build(t, db.URL(), p, func(c *Config) {
		c.Registerer, c.Logger = registry, slog.New(slog.NewTextHandler(log, nil))
		c.Hooks.OnClaimed = func(machine.Item) { fmt.Fprintln(hooks, "claimed") }
		c.Hooks.OnSettled = func(a Attempt) { fmt.Fprintln(hooks, a.Outcome.Kind, "became", a.State) }
		c.Hooks.OnUnsettled = func(a Attempt) { fmt.Fprintln(hooks, a.Outcome.Kind, "lost", a.Item.ID) }
	})
	enqueue(t, db.Pool(), "", 10)
	db.Exec(t, `ALTER TABLE weir.deliveries DISABLE TRIGGER transition`)
	result, err := r.Drain(t.Context())
	if want := (PassResult{Claimed: 10, Accepted: 1, Retried: 2, Uncertain: 2, Rejected: 2, Quarantined: 2, Stale: 1}); result != want || err != nil {
		t.Fatalf("want %+v, got %+v, %v", want, result, err)
	}

	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	counters := map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			name := []string{f.GetName()}
			for _, label := range m.GetLabel() {
				name = append(name, label.GetValue())
			}
			counters[strings.Join(name, " ")] = m.GetCounter().GetValue()
		}
	}
	status := r.Status().Lanes[0]
	agree := func(what string, want, got int) {
		t.Helper()
		if got != want {
			t.Errorf("%s: want %d, got %d", what, want, got)
		}
	}
	metric := func(name string, want int) { t.Helper(); agree(name, want, int(counters[name])) }

	metric("weir_claims_total stripe sweep", 10)
	agree("OnClaimed", 10, hooks.with("claimed"))
	agree("first sends in the activity", 10, int(status.Activity.Latency.Count()))
	for kind, settled := range map[exporter.Kind]struct {
		state          machine.State
		items, notices int
	}{
		exporter.Accepted:    {machine.Accepted, 1, 0},
		exporter.Retry:       {machine.Pending, 2, 0},
		exporter.Uncertain:   {machine.Uncertain, 2, 1},
		exporter.Rejected:    {machine.Rejected, 2, 1},
		exporter.Quarantined: {machine.Quarantined, 2, 1},
	} {
		metric(fmt.Sprint("weir_deliveries_total stripe ", kind), 2)
		metric(fmt.Sprint("weir_outcome_codes_total other stripe ", kind), 2)
		agree(fmt.Sprint("activity of ", kind), 2, int(status.Activity.Outcomes[kind]))
		metric(fmt.Sprint("weir_settled_items_total stripe ", settled.state), settled.items)
		agree(fmt.Sprint("OnSettled of ", kind), settled.items, hooks.with(fmt.Sprintln(kind, "became", settled.state)))
		agree(fmt.Sprint("log lines of ", kind), settled.notices, log.with(fmt.Sprintf(`"items wait for your decision in the dead-letter queue" lane=stripe state=%s code=other`, settled.state)))
	}
	metric("weir_stale_writes_total stripe", 1)
	agree("stale outcomes in the activity", 1, int(status.Activity.Stale))
	agree("OnUnsettled", 1, hooks.with("accepted lost 10"))
	agree("log lines of the lost lease", 1, log.with(`"late outcomes discarded" lane=stripe items=1 `))
	if f := status.LastFailure; status.PerSecond <= 0 || status.PerSecond > 2 || status.LastSuccess == nil || f == nil || f.Item != 9 || f.Outcome != "quarantined" {
		t.Errorf("want a pace of two accepted items, and item 9 as the last failure, got %+v, %+v", status.PaceStatus, f)
	}
}

// Without hooks, the events of items that are accepted allocate nothing.
func TestEventsAllocateNothing(t *testing.T) {
	l, now := loose(t, newProvider()), time.Now()
	claimed, ids, batch := items("a", "b"), []int64{1, 2}, make([]settlement, 2)
	outcomes := []exporter.Outcome{{Kind: exporter.Accepted}, {Kind: exporter.Accepted}}
	allocations := testing.AllocsPerRun(10_000, func() { // so many that other goroutines don't count
		l.observers.emit(itemInserted{})
		l.observers.emit(itemWoken("update"))
		l.observers.emit(claimEnded{items: claimed, woken: 1, swept: 1})
		call := callEnded{claimed, outcomes, Interval{now, now}, now, now, false}
		l.observers.emit(call)
		l.observers.emit(callJudged{call, schedule.News{Cause: &outcomes[0]}})
		l.observers.emit(itemsSettled{state: machine.Accepted, ids: ids})
		l.observers.emit(settleEnded{batch: batch})
	})
	if allocations > 0 {
		t.Errorf("%v allocations", allocations)
	}
}
