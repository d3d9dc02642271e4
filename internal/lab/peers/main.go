package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout, os.Stderr); err != nil {
		fmt.Fprintln(os.Stderr, "peers:", err)
		os.Exit(1)
	}
}

// run measures all peers, or is the process of one peer, which a measurement has started.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	if len(args) > 0 && args[0] == workCommand {
		return work(ctx, args[1:])
	}
	var log strings.Builder
	o := options{log: &log, progress: func(step string) { fmt.Fprintln(stderr, step) }}
	flags := flag.NewFlagSet("peers", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.StringVar(&o.weir, "weir", "", "weir's `executable` (default: compile this checkout)")
	flags.StringVar(&o.postgresDir, "dir", "", "`folder` for the private Postgres (default: in memory, where an fsync costs nothing)")
	flags.Float64Var(&o.rate, "rate", 200, "latency: items a `second`")
	flags.DurationVar(&o.slice, "slice", 5*time.Second, "latency and counters: length of a turn")
	flags.IntVar(&o.items, "items", 20_000, "drain: `items` of a backlog")
	flags.DurationVar(&o.delay, "delay", 50*time.Millisecond, "calls: how long the receiver takes for each response")
	flags.IntVar(&o.calls, "calls", 500, "calls: `items` of a backlog")
	flags.IntVar(&o.rounds, "rounds", 3, "number of turns for each peer")
	flags.StringVar(&o.only, "only", "", "measure weir and the peers whose name and settings match this `expression`")
	ofCounters := flags.Bool("counters", false, "compare ways to add up raw usage instead")
	asJSON := flags.Bool("json", false, "print JSON")
	if err := flags.Parse(args); err != nil {
		return err
	}
	var result interface{ print(io.Writer) error }
	var err error
	if *ofCounters {
		result, err = measureCounters(ctx, o)
	} else {
		result, err = measure(ctx, o)
	}
	if err != nil {
		if log.Len() > 0 {
			fmt.Fprintf(stderr, "Output of the peers:\n%s\n", log.String())
		}
		return err
	}
	if *asJSON {
		encoder := json.NewEncoder(stdout)
		encoder.SetIndent("", "  ")
		return encoder.Encode(result)
	}
	return result.print(stdout)
}

// result is the result of a run. weir is the first peer.
type result struct {
	Postgres int        `json:"postgres"`
	CPUs     int        `json:"cpus"`
	Rate     float64    `json:"rate"`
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

// figures are the results of one peer. The ratios are medians over the rounds of the ratios within a round.
type figures struct {
	Name     string    `json:"name"`
	Settings string    `json:"settings"`
	P50      float64   `json:"p50_ms"`
	P99      float64   `json:"p99_ms"`
	Drain    float64   `json:"drain_items_per_second"`
	Call     float64   `json:"calls_per_second"`
	Repeats  int       `json:"repeated_requests"`
	P50Ratio float64   `json:"p50_over_weirs"`
	P99Ratio float64   `json:"p99_over_weirs"`
	Slower   float64   `json:"weirs_drain_over_this"`
	Fewer    float64   `json:"weirs_calls_over_this"`
	P50s     []float64 `json:"p50_ms_rounds"`
	P99s     []float64 `json:"p99_ms_rounds"`
	Drains   []float64 `json:"drain_rounds"`
	Calls    []float64 `json:"calls_rounds"`
	// ReadAfter is when weir had read the log of each drain, in seconds after its last item.
	ReadAfter []float64 `json:"read_after_seconds"`

	// CPU time for each item of the turn for latency: of its producer's backend, and of all of Postgres and the peer.
	Enqueue      float64   `json:"enqueue_us"`
	CPU          float64   `json:"cpu_us"`
	EnqueueRatio float64   `json:"enqueue_over_weirs"`
	CPURatio     float64   `json:"cpu_over_weirs"`
	Enqueues     []float64 `json:"enqueue_us_rounds"`
	CPUs         []float64 `json:"cpu_us_rounds"`
}

func newResult(o options, major int, chosen []peer) *result {
	r := &result{
		Postgres: major, CPUs: runtime.NumCPU(), Rate: o.rate, Items: o.items,
		Calls: o.calls, Delay: o.delay.Seconds() * 1000, Rounds: o.rounds, Memory: o.postgresDir == "",
		Stolen: make([]float64, o.rounds),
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
	median := r.median
	weir := r.Peers[0]
	for _, f := range r.Peers {
		f.P50, f.P99, f.Drain, f.Call = median(f.P50s), median(f.P99s), median(f.Drains), median(f.Calls)
		f.P50Ratio, f.P99Ratio = median(ratios(f.P50s, weir.P50s)), median(ratios(f.P99s, weir.P99s))
		f.Slower, f.Fewer = median(ratios(weir.Drains, f.Drains)), median(ratios(weir.Calls, f.Calls))
		f.Enqueue, f.EnqueueRatio = median(f.Enqueues), median(ratios(f.Enqueues, weir.Enqueues))
		f.CPU, f.CPURatio = median(f.CPUs), median(ratios(f.CPUs, weir.CPUs))
	}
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

// ratios returns the ratio of a to b for each round.
func ratios(a, b []float64) []float64 {
	all := make([]float64, len(a))
	for i := range a {
		all[i] = a[i] / b[i]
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
p50, p99: from the commit to the request, at %.0f items/s
enqueue:  CPU time of the producer's backend for one of those transactions
CPU:      CPU time of all of Postgres and the peer for one of those items, from the enqueue until it is done
drain:    %d items, without sending them
calls:    %d items, sent to a receiver that takes %.0f ms for each response

`, r.Postgres, where, r.CPUs, r.Rounds-len(r.LeftOut), r.Rate, r.Items, r.Calls, r.Delay)
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	row := func(cells ...string) { fmt.Fprintln(table, strings.Join(cells, "\t")) }
	row("", "settings", "p50 ms", "÷ weir", "p99 ms", "÷ weir", "enqueue µs", "÷ weir", "CPU µs", "÷ weir", "drain/s", "weir ÷", "calls/s", "weir ÷")
	for _, f := range r.Peers {
		row(f.Name, f.Settings,
			fmt.Sprintf("%.2f", f.P50), fmt.Sprintf("%.1f", f.P50Ratio),
			fmt.Sprintf("%.2f", f.P99), fmt.Sprintf("%.1f", f.P99Ratio),
			fmt.Sprintf("%.0f", f.Enqueue), fmt.Sprintf("%.2f", f.EnqueueRatio),
			fmt.Sprintf("%.0f", f.CPU), fmt.Sprintf("%.2f", f.CPURatio),
			fmt.Sprintf("%.0f", f.Drain), fmt.Sprintf("%.1f", f.Slower),
			fmt.Sprintf("%.0f", f.Call), fmt.Sprintf("%.1f", f.Fewer))
	}
	if err := table.Flush(); err != nil {
		return err
	}
	fmt.Fprintf(w, "\nweir had read the log to its end %.1f s after a drain\n", r.median(r.Peers[0].ReadAfter))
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
