package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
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
	o := options{rates: []float64{200, 500}, log: &log, progress: func(step string) { fmt.Fprintln(stderr, step) }}
	flags := flag.NewFlagSet("peers", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.StringVar(&o.weir, "weir", "", "weir's `executable` (default: compile this checkout)")
	flags.StringVar(&o.postgresDir, "dir", "", "`folder` for the private Postgres (default: in memory, where an fsync costs nothing)")
	flags.Func("rate", "latency: items a `second`, with commas between several rates; 0 skips these turns (default 200,500)", func(list string) (err error) {
		o.rates, err = parseRates(list)
		return err
	})
	flags.DurationVar(&o.slice, "slice", 5*time.Second, "latency and counters: length of a turn")
	flags.IntVar(&o.busy, "busy", 3_000_000, "latency: `rows` that the application inserts beside 100 items a second; 0 skips these turns")
	flags.IntVar(&o.items, "items", 20_000, "drain: `items` of a backlog; 0 skips these turns")
	flags.DurationVar(&o.delay, "delay", 50*time.Millisecond, "calls: how long the receiver takes for each response")
	flags.IntVar(&o.calls, "calls", 500, "calls: `items` of a backlog; 0 skips these turns")
	flags.DurationVar(&o.idle, "idle", 10*time.Second, "how long to watch a peer that has nothing to do; 0 skips these turns")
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

func parseRates(list string) (rates []float64, err error) {
	for text := range strings.SplitSeq(list, ",") {
		rate, err := strconv.Atoi(text)
		if err != nil || rate < 0 {
			return nil, fmt.Errorf("%q is no rate: write a whole number", text)
		}
		if rate > 0 {
			rates = append(rates, float64(rate))
		}
	}
	return rates, nil
}
