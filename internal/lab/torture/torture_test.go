package torture

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/effort"
	"github.com/weir-relay/weir/machine"
)

// A seed decides everything: else a failure could not be had again.
func TestPlan(t *testing.T) {
	for seed := range uint64(50) {
		at := yesterday()
		if a, b := draw(seed, at, Options{}), draw(seed, at, Options{}); !reflect.DeepEqual(a, b) {
			t.Fatalf("seed %d has two plans", seed)
		}
	}
	if reflect.DeepEqual(draw(1, yesterday(), Options{}), draw(2, yesterday(), Options{})) {
		t.Error("seeds 1 and 2 have one plan")
	}
}

// A cycle, which CI plays for each change, leaves no strike or trial out, and no order, way or trouble.
func TestRound(t *testing.T) {
	want, got := map[string]bool{}, map[string]bool{}
	for _, kind := range slices.Concat(processStrikes, databaseStrikes, operatorStrikes, usageStrikes, applicationStrikes) {
		want["strike "+kind] = true
	}
	for _, kind := range trials {
		want[fmt.Sprint(Trial{kind, false})], want[fmt.Sprint(Trial{kind, true})] = true, true
	}
	for _, order := range machine.Orders {
		want["order "+string(order)] = true
		want["a long snapshot beside "+string(order)] = true
	}
	for _, other := range []string{"pooler ", "pooler session", "pooler transaction", "stream", "no stream", "one poisoned", "half poisoned", "more than the queue holds", "short horizon"} {
		want[other] = true
	}
	for seed := uint64(1); seed <= cycle; seed++ {
		p := draw(seed, yesterday(), Options{})
		for _, track := range p.Tracks {
			for _, s := range track {
				got["strike "+s.Kind] = true
			}
		}
		got[fmt.Sprint(p.Trial)] = true
		got["order "+string(p.Order)] = true
		if p.Snapshot {
			got["a long snapshot beside "+string(p.Order)] = true
		}
		got["pooler "+p.Pooler] = true
		got["short horizon"] = got["short horizon"] || p.Horizon < longHorizon
		got["stream"] = got["stream"] || p.Stream
		got["no stream"] = got["no stream"] || !p.Stream
		got["one poisoned"] = got["one poisoned"] || p.Poisoned == 1
		got["half poisoned"] = got["half poisoned"] || 2*p.Poisoned >= customers
		got["more than the queue holds"] = got["more than the queue holds"] || p.Bulk > 8192
	}
	for what := range want {
		if !got[what] {
			t.Errorf("no seed up to %d has %s", cycle, what)
		}
	}
}

// A round has each bad day in a quiet lane and in a busy one.
func TestRoundOfBadDays(t *testing.T) {
	got := map[string]bool{}
	for seed := uint64(1); seed <= Round; seed++ {
		day := drawBadDay(seed, yesterday(), Options{}).BadDay
		got[fmt.Sprint(day.Kind, day.Quiet)] = true
	}
	if len(got) != 2*len(badDays) {
		t.Errorf("got only %v", got)
	}
}

// The stopwatch doesn't count the time in which the machine stood still.
func TestStopwatchCountsTicks(t *testing.T) {
	var s stopwatch
	start := time.Now()
	for _, at := range []time.Duration{tick, 2 * tick, time.Minute, time.Minute + tick} {
		s.tick(start.Add(at))
	}
	if got := s.between(start, start.Add(time.Hour)); got != 4*tick {
		t.Errorf("got %v, want four ticks", got)
	}
	if got := s.between(start.Add(time.Hour), start); got != 0 {
		t.Errorf("backwards: got %v, want 0", got)
	}
}

// A few seeds; make torture runs more.
func TestSeeds(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and runs weir")
	}
	arena := open(t, Options{Program: build(t, effort.Race()...), Dir: evidenceFolder(t)})
	for seed := uint64(1); seed <= 2; seed++ {
		if err := arena.Run(t.Context(), seed); err != nil {
			t.Error(err)
		}
	}
}

// Ten seeds of make chaos in a row have every blow, and a seed has one plan.
func TestBlows(t *testing.T) {
	got := map[string]bool{}
	for seed := range uint64(len(blows)) {
		p := drawBlow(seed, Options{})
		if got[p.Blow] = true; !reflect.DeepEqual(p, drawBlow(seed, Options{})) {
			t.Errorf("seed %d has two plans", seed)
		}
	}
	if len(got) != len(blows) {
		t.Errorf("got only %v", got)
	}
}

// The documents still have the statements that the harness copies.
func TestPages(t *testing.T) {
	if p, err := readPages(root(t)); err != nil || p.grants == "" {
		t.Errorf("got %+v (%v)", p, err)
	}
}

// One seed of make chaos, with a failover.
func TestScenarioBlow(t *testing.T) {
	slow(t)
	if err := RunBlow(t.Context(), 1, Options{Program: build(t), Sources: root(t), Dir: evidenceFolder(t)}); err != nil {
		t.Error(err)
	}
}
