package relay

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/delivery/due"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/homewatch"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/machine"
)

// scripted is an exporter whose outcomes the test chooses.
type scripted struct {
	limits  exporter.Limits
	deliver func(ctx context.Context, items []machine.Item) []exporter.Outcome
}

func (s *scripted) Limits() exporter.Limits { return s.limits }

func (s *scripted) Deliver(ctx context.Context, items []machine.Item) []exporter.Outcome {
	return s.deliver(ctx, items)
}

// keyed is a scripted exporter whose items have their tenant as the key.
type keyed struct{ *scripted }

func (keyed) Key(it *machine.Item) string {
	if it.TenantKey == "panic" {
		panic("no key")
	}
	return it.TenantKey
}

func all(k exporter.Kind, items []machine.Item) []exporter.Outcome {
	out := make([]exporter.Outcome, len(items))
	for i := range out {
		out[i] = exporter.Outcome{Kind: k, Code: "scripted"}
	}
	return out
}

// unheard returns the observers of a lane whose metrics and log nobody reads.
func unheard(t *testing.T, c LaneConfig) *observers {
	t.Helper()
	m, err := newMetrics(prometheus.NewRegistry())
	if err != nil {
		t.Fatal(err)
	}
	return newObservers(c, m, Hooks{}, quiet())
}

// loose is a lane without a database: what it would settle piles up in its settler.
func loose(t *testing.T, e exporter.Exporter) *lane {
	t.Helper()
	c := LaneConfig{Name: "x", Exporter: e}
	return laneAlone(t, c, machine.NewStore(nil, machine.DefaultPolicy()))
}

// laneAlone is a lane without a relay around it.
func laneAlone(t *testing.T, c LaneConfig, store *machine.Store) *lane {
	t.Helper()
	shared := &relayShared{
		config:  Config{Owner: "test", Logger: quiet()},
		home:    homewatch.New(home.Looker{}, store, quiet()),
		trouble: &troubles{},
	}
	shared.dueLanes = due.New(due.Config{Home: shared.home, Log: quiet()})
	l, err := newLane(c, shared, store, unheard(t, c))
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// settled takes out what the lane would settle.
func settled(l *lane) []settlement {
	l.settler.outcomes.mu.Lock()
	defer l.settler.outcomes.mu.Unlock()
	out := l.settler.outcomes.waiting
	l.settler.outcomes.waiting = nil
	return out
}

func items(tenants ...string) []machine.Item {
	out := make([]machine.Item, len(tenants))
	for i, tenant := range tenants {
		out[i] = machine.Item{ID: int64(i + 1), Token: 1, Attempts: 1, FirstAttempt: true, TenantKey: tenant}
	}
	return out
}

func claimOf(items []machine.Item) claimed {
	return claimed{items: items, began: time.Now(), until: time.Now().Add(machine.DefaultPolicy().Lease)}
}

// trip opens a lane's breaker.
func trip(l *lane) {
	for key := range outageAfter {
		l.flow.Learn(schedule.Call{Domain: fmt.Sprint(key)}, []exporter.Outcome{{Kind: exporter.Retry, Health: exporter.Unreachable}}, time.Now())
	}
}

func idle(t *testing.T, l *lane) {
	t.Helper()
	if items, calls := l.flow.Held(); items != 0 || calls != 0 || len(l.sender.keys.keys) != 0 {
		t.Errorf("want nothing held, got %d items, %d slots, %d queues", items, calls, len(l.sender.keys.keys))
	}
}
