package main

import (
	"fmt"
	"io"
	"runtime"
	"slices"
	"text/tabwriter"
)

// result is the result of a run. weir is the first peer, and all peers have the same columns.
type result struct {
	Postgres int        `json:"postgres"`
	CPUs     int        `json:"cpus"`
	Rate     float64    `json:"rate"` // the first one
	Items    int        `json:"drain_items"`
	Calls    int        `json:"call_items"`
	Delay    float64    `json:"call_delay_ms"`
	Rounds   int        `json:"rounds"`
	Memory   bool       `json:"in_memory"`
	Peers    []*figures `json:"peers"`
	// Stolen is, for each round, the largest share of CPU time that the host took during one peer's turns.
	Stolen []float64 `json:"stolen_rounds"`
	// LeftOut are the rounds, from 1, that the medians ignore because the host stole CPU time.
	LeftOut []int `json:"left_out_rounds"`
}

// figures are the results of one peer.
type figures struct {
	Name     string    `json:"name"`
	Settings string    `json:"settings"`
	Figures  []*figure `json:"figures"`
	Repeats  int       `json:"repeated_requests"`
	// ReadAfter is when weir had read the WAL of each drain, in seconds after its last item.
	ReadAfter []float64 `json:"read_after_seconds"`
}

// column is something that is measured of each peer.
type column struct {
	Name   string `json:"name"`
	Load   string `json:"load"` // the columns of one load form a table
	Higher bool   `json:"higher_is_better"`
}

// backlogs is the load of drain and calls.
const backlogs = "a backlog"

func atRate(name string, rate float64) column {
	return column{Name: name, Load: fmt.Sprintf("%.0f items/s", rate)}
}

// figure is one column of one peer.
type figure struct {
	column
	Median float64   `json:"median"`
	Ratio  float64   `json:"weirs_over_this"` // the median of the ratios within a round
	Rounds []float64 `json:"rounds"`
}

// add records the value of a column in the current round.
func (f *figures) add(c column, value float64) {
	at := slices.IndexFunc(f.Figures, func(g *figure) bool { return g.column == c })
	if at < 0 {
		at, f.Figures = len(f.Figures), append(f.Figures, &figure{column: c})
	}
	f.Figures[at].Rounds = append(f.Figures[at].Rounds, value)
}

func newResult(o options, major int, chosen []peer) *result {
	r := &result{
		Postgres: major, CPUs: runtime.NumCPU(), Items: o.items,
		Calls: o.calls, Delay: o.delay.Seconds() * 1000, Rounds: o.rounds, Memory: o.postgresDir == "",
		Stolen: make([]float64, o.rounds),
	}
	if len(o.rates) > 0 {
		r.Rate = o.rates[0]
	}
	for _, p := range chosen {
		r.Peers = append(r.Peers, &figures{Name: p.name, Settings: p.settings})
	}
	return r
}

// finish computes the medians, without the rounds in which the host stole CPU time, unless it did in all.
func (r *result) finish() {
	if slices.Min(r.Stolen) <= mostStolen {
		for i, share := range r.Stolen {
			if share > mostStolen {
				r.LeftOut = append(r.LeftOut, i+1)
			}
		}
	}
	for _, f := range r.Peers {
		for i, g := range f.Figures {
			g.Median, g.Ratio = r.median(g.Rounds), r.median(ratios(r.Peers[0].Figures[i].Rounds, g.Rounds))
		}
	}
}

// best returns the settings of a peer with which it is best in a column, or nil if it didn't take part.
func (r *result) best(name string, column int) (best *figures) {
	for _, f := range r.Peers {
		if g := f.Figures[column]; f.Name == name && (best == nil || g.Higher == (g.Median > best.Figures[column].Median)) {
			best = f
		}
	}
	return best
}

// median returns the median of the rounds that count.
func (r *result) median(rounds []float64) float64 {
	var kept []float64
	for i, v := range rounds {
		if !slices.Contains(r.LeftOut, i+1) {
			kept = append(kept, v)
		}
	}
	return median(kept)
}

// ratios returns the ratio of a to b for each round, or 0 where there is none.
func ratios(a, b []float64) []float64 {
	all := make([]float64, len(a))
	for i := range a {
		if b[i] != 0 { // an idle peer may cost nothing
			all[i] = a[i] / b[i]
		}
	}
	return all
}

func median(v []float64) float64 {
	sorted := slices.Sorted(slices.Values(v))
	return (sorted[(len(v)-1)/2] + sorted[len(v)/2]) / 2
}

func (r *result) print(w io.Writer) error {
	where := "on a disk"
	if r.Memory {
		where = "in memory"
	}
	fmt.Fprintf(w, `Postgres %d %s, %d CPUs, medians of %d rounds and of ratios within a round
p50, p99: from the commit to the request
enqueue:  CPU time of the producer's backend for one transaction
CPU:      CPU time of all of Postgres and the peer for one item, from the enqueue until it is done
drain:    %d items, without sending them
calls:    %d items, sent to a receiver that takes %.0f ms for each response
GB:       traffic between an idle peer and Postgres, in both directions together
`, r.Postgres, where, r.CPUs, r.Rounds-len(r.LeftOut), r.Items, r.Calls, r.Delay)
	var loads []string
	for _, g := range r.Peers[0].Figures {
		loads = append(loads, g.Load)
	}
	for _, load := range slices.Compact(loads) {
		if err := r.table(w, load); err != nil {
			return err
		}
	}
	fmt.Fprintln(w)
	if after := r.Peers[0].ReadAfter; len(after) > 0 {
		fmt.Fprintf(w, "weir had read the WAL to its end %.1f s after a drain\n", r.median(after))
	}
	for _, round := range r.LeftOut {
		fmt.Fprintf(w, "Round %d is left out: the host stole up to %.0f %% of the CPU time\n", round, 100*r.Stolen[round-1])
	}
	if least := slices.Min(r.Stolen); least > mostStolen {
		fmt.Fprintf(w, "These figures are unreliable: in every round, the host stole %.0f %% of the CPU time or more. Run again\n", 100*least)
	}
	for _, f := range r.Peers {
		if f.Repeats > 0 {
			fmt.Fprintf(w, "%s (%s) sent %d items again\n", f.Name, f.Settings, f.Repeats)
		}
	}
	return nil
}

// table prints the columns of one load.
func (r *result) table(w io.Writer, load string) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	row := func(name, settings string, cells func(column int) string) {
		fmt.Fprintf(table, "%s\t%s", name, settings)
		for i, g := range r.Peers[0].Figures {
			if g.Load == load {
				fmt.Fprintf(table, "\t%s", cells(i))
			}
		}
		fmt.Fprintln(table)
	}
	fmt.Fprintln(w)
	row(load, "settings", func(i int) string { return r.Peers[0].Figures[i].Name + "\tweir ÷" })
	for _, f := range r.Peers {
		row(f.Name, f.Settings, func(i int) string { return f.Figures[i].cells() })
	}
	if r.best("River", 0) != nil {
		row("River", "the best of those in each column", func(i int) string { return r.best("River", i).Figures[i].cells() })
	}
	return table.Flush()
}

func (g *figure) cells() string {
	decimals := 0
	if g.Median < 20 {
		decimals = 2
	}
	return fmt.Sprintf("%.*f\t%.2f", decimals, g.Median, g.Ratio)
}
