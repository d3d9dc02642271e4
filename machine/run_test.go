package machine

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// runsOf returns the runs of a claim, such as "s/k/1>s/k/2 s/l/3".
func runsOf(t *testing.T, items []Item) string {
	t.Helper()
	var runs []string
	ends := map[int64]int{} // the run that an item ends so far
	for i, it := range items {
		run, follows := ends[it.Follows]
		switch {
		case follows:
			delete(ends, it.Follows)
			runs[run] += ">" + it.SubjectRef
		case it.Follows != 0 || i > len(runs):
			t.Fatalf("%s is out of place, after %v", it.SubjectRef, runs)
		default:
			run, runs = len(runs), append(runs, it.SubjectRef)
		}
		ends[it.ID] = run
	}
	slices.Sort(runs)
	return strings.Join(runs, " ")
}

// A run has no gap, and no item that may have been sent before.
func TestRuns(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	line := []string{"s/k/1", "s/k/2", "s/k/3", "s/k/4"}
	mixed := []string{"s/k/1", "s/l/2", "s/k/3", "r/k/4", "s/-/5", "-/-/6", "-/-/7", "s/l/8", "s/k/9"}
	wide := Runs{Length: 100, Items: 100}
	type ids = map[string]int64
	expire := func(f *fixture) {
		f.force(`UPDATE weir.deliveries SET lease_expires_at = clock_timestamp() - interval '1 second' WHERE state = 'leased'`)
	}
	for _, tt := range []struct {
		name    string
		claimer Claimer
		items   []string
		prepare func(*fixture, ids)
		want    string
	}{
		{"by key", Claimer{Order: PerKey, Runs: wide}, mixed, nil, "-/-/6 -/-/7 r/k/4 s/-/5 s/k/1>s/k/3>s/k/9 s/l/2>s/l/8"},
		{"by source", Claimer{Order: PerSource, Runs: wide}, mixed, nil, "-/-/6 -/-/7 r/k/4 s/k/1>s/l/2>s/k/3>s/-/5>s/l/8>s/k/9"},
		{"a line that stops", Claimer{Order: StopTheLine, Runs: wide}, line, nil, "s/k/1"},
		{"no order", Claimer{Runs: wide}, line, nil, "s/k/1 s/k/2 s/k/3 s/k/4"},
		{"length", Claimer{Order: PerKey, Runs: Runs{3, 100}}, line, nil, "s/k/1>s/k/2>s/k/3"},
		{"relays with other scopes", Claimer{Order: PerKey, Runs: wide, Others: []Scope{{Mode: "live"}}}, line, nil, "s/k/1"},
		{"past a settled item", Claimer{Order: PerKey, Runs: wide}, line,
			func(f *fixture, id ids) { f.settle(Accepted, f.claimed(id["s/k/2"]).Ref()) }, "s/k/1>s/k/3>s/k/4"},
		{"up to a leased item", Claimer{Order: PerKey, Runs: wide}, line,
			func(f *fixture, id ids) { f.claimed(id["s/k/3"]) }, "s/k/1>s/k/2"},
		{"up to an item that isn't due", Claimer{Order: PerKey, Runs: wide}, line, func(f *fixture, id ids) {
			f.postpone(f.claimed(id["s/k/3"]).Ref(), Postponement{Delay: time.Hour, Cost: Unsent, First: true})
		}, "s/k/1>s/k/2"},
		{"up to an item that has failed", Claimer{Order: PerKey, Runs: wide}, line,
			func(f *fixture, id ids) { f.postpone(f.claimed(id["s/k/3"]).Ref(), Postponement{Cost: Waived}) }, "s/k/1>s/k/2"},
		{"with an item that was handed back", Claimer{Order: PerKey, Runs: wide}, line, func(f *fixture, id ids) {
			f.postpone(f.claimed(id["s/k/3"]).Ref(), Postponement{Cost: Unsent, First: true})
		}, "s/k/1>s/k/2>s/k/3>s/k/4"},
		{"a retry goes alone", Claimer{Order: PerKey, Runs: wide}, line,
			func(f *fixture, id ids) { f.postpone(f.claimed(id["s/k/1"]).Ref(), Postponement{}) }, "s/k/1"},
		{"after a crash each goes alone", Claimer{Order: PerKey, Runs: wide}, line, func(f *fixture, id ids) {
			if _, err := f.Sweep(f.Context(), Claimer{Exporter: "stripe", Owner: "dead", Order: PerKey, Runs: wide}, 0, 1); err != nil {
				f.Fatal(err)
			}
			expire(f)
		}, "s/k/1"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f, c := f.with(t), tt.claimer
			c.Exporter, c.Owner = "stripe", "w2"
			for _, way := range []string{"claim", "sweep"} {
				f.clear()
				id := f.keyed(tt.items...)
				if tt.prepare != nil {
					tt.prepare(f, id)
				}
				var all []int64
				for _, name := range tt.items {
					all = append(all, id[name])
				}
				claim := func() ([]Item, error) { return f.Claim(t.Context(), c, all) }
				if way == "sweep" {
					claim = func() ([]Item, error) { return f.Sweep(t.Context(), c, 0, 100) }
				}
				items, err := claim()
				if got := runsOf(t, items); err != nil || got != tt.want {
					t.Errorf("%s: want %s, got %s, %v", way, tt.want, got, err)
				}
			}
		})
	}
}

// Lines share a claim evenly, and their first items always fit.
func TestRunsShareAClaim(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	for items, want := range map[int]string{1: "s/k/1 s/l/5", 4: "s/k/1>s/k/2 s/l/5>s/l/6"} {
		f.clear()
		f.keyed("s/k/1", "s/k/2", "s/k/3", "s/k/4", "s/l/5", "s/l/6", "s/l/7")
		found, err := f.Sweep(t.Context(), Claimer{Exporter: "stripe", Owner: "w", Order: PerKey, Runs: Runs{100, items}}, 0, 2)
		if got := runsOf(t, found); err != nil || got != want {
			t.Errorf("%d items: want %s, got %s, %v", items, want, got, err)
		}
	}
}

// A locked item ends a run. And a claimer without runs, such as an earlier release, gets nothing of a line until the
// whole run is settled.
func TestRunHoldsItsLine(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	id := f.keyed("s/k/1", "s/k/2", "s/k/3", "s/k/4")
	tx, err := f.pool.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(t.Context())
	if _, err := tx.Exec(t.Context(), `SELECT FROM weir.deliveries WHERE id = $1 FOR UPDATE`, id["s/k/3"]); err != nil {
		t.Fatal(err)
	}
	run, err := f.Sweep(t.Context(), Claimer{Exporter: "stripe", Owner: "w1", Order: PerKey, Runs: Runs{100, 100}}, 0, 100)
	if got := runsOf(t, run); err != nil || got != "s/k/1>s/k/2" {
		t.Fatalf("got %s, %v", got, err)
	}
	if err := tx.Rollback(t.Context()); err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{"", "s/k/3"} {
		f.settle(Accepted, run[i].Ref())
		items, err := f.Sweep(t.Context(), Claimer{Exporter: "stripe", Owner: "w2", Order: PerKey}, 0, 100)
		if got := runsOf(t, items); err != nil || got != want {
			t.Errorf("after item %d: want %q, got %q, %v", i+1, want, got, err)
		}
	}
}
