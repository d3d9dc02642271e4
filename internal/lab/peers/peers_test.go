package main

import (
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestMain lets the test's program be a peer's process, too.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == workCommand {
		main()
		return
	}
	os.Exit(m.Run())
}

// Every peer delivers every item once, and the figures are there.
func TestMeasure(t *testing.T) {
	r, err := measure(t.Context(), options{
		rates: []float64{100}, slice: 200 * time.Millisecond, busy: 1000, items: 200, delay: time.Millisecond, calls: 20, rounds: 1,
		log: t.Output(), progress: func(step string) { t.Log(step) },
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Peers) != len(peers()) {
		t.Errorf("got %d peers, want %d", len(r.Peers), len(peers()))
	}
	for _, f := range r.Peers {
		if len(f.Figures) != 9 || f.Repeats != 0 {
			t.Errorf("got %+v", f)
		}
		for _, g := range f.Figures {
			if g.Median <= 0 && g.Name != "CPU µs" { // that is counted in ticks of 10 ms
				t.Errorf("%s: got %+v", f.Name, g)
			}
		}
	}
	if err := r.print(io.Discard); err != nil {
		t.Error(err)
	}
}

func TestPeersAreTold(t *testing.T) {
	var names []string
	for _, p := range peers() {
		names = append(names, p.String())
	}
	slices.Sort(names)
	if len(slices.Compact(names)) != len(peers()) {
		t.Errorf("two peers have one name and settings: %q", names)
	}
}

func TestQuantile(t *testing.T) {
	var sorted []time.Duration
	for i := range 100 {
		sorted = append(sorted, time.Duration(i)*time.Millisecond)
	}
	for _, test := range []struct{ q, want float64 }{{0, 0}, {0.5, 50}, {0.99, 99}, {1, 99}} {
		if got := quantile(sorted, test.q); got != test.want {
			t.Errorf("quantile %v: got %v ms, want %v ms", test.q, got, test.want)
		}
	}
}

// measured returns a peer with these rounds of a time, and of a rate.
func measured(name, settings string, times, rates []float64) *figures {
	f := &figures{Name: name, Settings: settings}
	for i := range times {
		f.add(atRate("p50 ms", 200), times[i])
		f.add(column{"drain/s", backlogs, true}, rates[i])
	}
	return f
}

// Ratios are those within a round, and each column has its own best River.
func TestFinish(t *testing.T) {
	r := result{Stolen: []float64{0, 0, 0}, Peers: []*figures{
		measured("weir", "", []float64{1, 2, 4}, []float64{30, 60, 90}),
		measured("River", "prompt", []float64{4, 4, 1}, []float64{10, 10, 10}),
		measured("River", "bulk", []float64{10, 10, 10}, []float64{20, 20, 20}),
	}}
	r.finish()
	if got := r.Peers[1].Figures; got[0].Median != 4 || got[0].Ratio != 0.5 || got[1].Median != 10 || got[1].Ratio != 6 {
		t.Errorf("got %+v and %+v", got[0], got[1])
	}
	for i, want := range []string{"prompt", "bulk"} {
		if got := r.best("River", i); got.Settings != want {
			t.Errorf("column %d: the best River is %q, want %q", i, got.Settings, want)
		}
	}
}

func TestStolenRoundsAreLeftOut(t *testing.T) {
	for _, test := range []struct {
		stolen []float64
		want   float64
		says   string
	}{
		{[]float64{0, 0.01, 0.3}, 2, "Round 3 is left out: the host stole up to 30 %"},
		{[]float64{0.1, 0.2, 0.3}, 3, "unreliable: in every round, the host stole 10 %"},
	} {
		v := []float64{1, 3, 50}
		r := result{Stolen: test.stolen, Peers: []*figures{measured("weir", "", v, v)}}
		r.finish()
		var text strings.Builder
		if err := r.print(&text); err != nil || r.Peers[0].Figures[0].Median != test.want || !strings.Contains(text.String(), test.says) {
			t.Errorf("stolen %v: want a median of %v, got %v:\n%s", test.stolen, test.want, err, text.String())
		}
	}
	now, err := parseTicks("cpu  40 0 10 20 5 0 0 25 7 0\ncpu0 1 2 3 4 5 6 7 8 9 0\n")
	if got := now.stolenSince(ticks{}); err != nil || got != 0.25 {
		t.Errorf("got a share of %v, %v", got, err)
	}
}

// Only the job over a time loses usage: that of the transactions that are open when it runs.
func TestCounters(t *testing.T) {
	all, err := measureCounters(t.Context(), options{slice: 3 * time.Second, rounds: 1, log: t.Output(), progress: func(step string) { t.Log(step) }})
	if err != nil {
		t.Fatal(err)
	}
	for i, c := range all {
		if c.Committed == 0 || c.Lost < 0 || (c.Lost > 0) != (counters()[i].job != "") {
			t.Errorf("got %+v", c)
		}
	}
}

// A peer that polls shows in each figure.
func TestIdle(t *testing.T) {
	r, err := measure(t.Context(), options{
		idle: time.Second, rounds: 1, only: "most workers", log: t.Output(), progress: func(step string) { t.Log(step) },
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, g := range r.Peers[1].Figures[:3] {
		if g.Median <= 0 {
			t.Errorf("got %+v", g)
		}
	}
}
