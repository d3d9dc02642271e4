// Command torture runs seeds of package torture or of its simulations, and says which failed.
//
//	go run ./internal/lab/torture/cmd -start 1
//	go run ./internal/lab/torture/cmd -chaos -start 2 -step 10 -seeds 3
//	go run ./internal/lab/torture/cmd -invoices -seeds 300
//	go run ./internal/lab/torture/cmd -invoices -part recovery -seeds 40
//	go run ./internal/lab/torture/cmd -invoices -metronome -seeds 300
//	go run ./internal/lab/torture/cmd -year -days 60 -seeds 40
//	go run ./internal/lab/torture/cmd -shards -databases 20 -servers 4 -seeds 5
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weir-relay/weir/internal/lab/effort"
	"github.com/weir-relay/weir/internal/lab/torture"
	"github.com/weir-relay/weir/internal/lab/torture/invoices"
	"github.com/weir-relay/weir/internal/lab/torture/shards"
	"github.com/weir-relay/weir/internal/lab/torture/year"
)

func main() {
	start := flag.Uint64("start", 1, "the first seed")
	seeds := flag.Uint64("seeds", torture.Round, "how many seeds; the default is a round, which has every bad day")
	step := flag.Uint64("step", 1, "the distance from one seed to the next; with -chaos, 10 keeps the kind of blow")
	chaos := flag.Bool("chaos", false, "run seeds with a blow instead: a failover, a restore, a copy; -strikes doesn't apply")
	program := flag.String("program", "", "weir's executable; empty: it is built here")
	dir := flag.String("dir", filepath.Join(os.TempDir(), "weir-torture"), "the folder that gets the evidence of failures")
	keep := flag.Bool("keep", false, "keep the evidence of passed seeds too")
	strikes := flag.String("strikes", "", "the only kinds of strikes, trials and bad days, separated by commas; empty: all")
	relays := flag.Int("relays", 0, "how many relays; 0: as the seed has it")
	simulate := flag.Bool("invoices", false, "run seeds of the invoice simulation instead; -strikes and -relays don't apply")
	metronome := flag.Bool("metronome", false, "with -invoices or -year, bill through Metronome instead of Stripe")
	plain := flag.Bool("plain", false, "with -invoices or -year, draw no floats, rows dated ahead or hasty changes, and make no slips; with -shards, always set the pace")
	part := flag.String("part", "", "with -invoices, the only part of each seed: periods or recovery; empty: both")
	yearly := flag.Bool("year", false, "run seeds of the simulated year instead; -strikes and -relays don't apply")
	var story year.Story
	flag.IntVar(&story.Days, "days", 365, "with -year, how long customers come and go; below 90, periods are weeks")
	flag.IntVar(&story.Accounts, "accounts", 0, "with -year, how many accounts; 0: as suits the days")
	flag.BoolVar(&story.Restless, "restless", false, "with -year, bill only levels, and change prices often")
	flag.BoolVar(&story.Proposed, "proposed", false, "with -year, the seller has only the standing answers of weir init")
	flag.IntVar(&story.Every, "every", 1, "with -year, weir runs on one in so many of the quiet days")
	mistake := flag.String("mistake", "", "with -year, the mistake to plant: overlap, draft, price, forgotten or unsubscribed")
	slips := flag.String("slips", "", "with -year, the operator's slips, separated by commas: "+fmt.Sprint(year.Slips)+", or none; empty: drawn")
	sharded := flag.Bool("shards", false, "run seeds with several databases instead; -strikes and -relays don't apply")
	databases := flag.Int("databases", 3, "with -shards, how many databases")
	servers := flag.Int("servers", 2, "with -shards, how many servers they lie on")
	atOnce := flag.Int("at-once", 0, "how many seeds run at the same time; 0: as suits their kind")
	flag.Parse()
	if !slices.Contains([]string{"", periods, recovery}, *part) {
		fmt.Fprintf(os.Stderr, "torture: -part is %q: use periods or recovery\n", *part)
		os.Exit(2)
	}
	if *plain || *metronome {
		if *part == recovery {
			fmt.Fprintln(os.Stderr, "torture: a seed has no recovery with -plain or -metronome: leave that flag out")
			os.Exit(2)
		}
		*part = periods
	}
	k := faults
	if *simulate {
		o := invoices.Options{Plain: *plain}
		if *metronome {
			o.Provider = invoices.Metronome
		}
		k = simulation(o, *part)
	} else if *yearly {
		story.Metronome = *metronome
		story.Plain = *plain
		story.Mistake = year.Mistake(*mistake)
		story.Slips = parseSlips(*slips)
		k = business(story, *slips)
	} else if *chaos {
		k = blows
	} else if *sharded {
		k = sharding(shards.Options{Databases: *databases, Servers: *servers, Plain: *plain})
	}
	k.atOnce = cmp.Or(*atOnce, k.atOnce)
	var kinds []string
	if *strikes != "" {
		kinds = strings.Split(*strikes, ",")
	}
	failed, err := run(context.Background(), k, *start, *seeds, *step, torture.Options{Program: *program, Sources: ".", Dir: *dir, Keep: *keep, Strikes: kinds, Relays: *relays})
	if err != nil {
		fmt.Fprintln(os.Stderr, "torture:", err)
		os.Exit(2)
	}
	fmt.Printf("%d passed, %d failed\n", int(*seeds)-failed, failed)
	if failed > 0 {
		os.Exit(1)
	}
}

// parseSlips returns Story.Slips for the flag's value, or exits.
func parseSlips(list string) (slips []year.Slip) {
	if list == "none" {
		return []year.Slip{}
	}
	for name := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == ',' }) {
		if !slices.Contains(year.Slips, year.Slip(name)) {
			fmt.Fprintf(os.Stderr, "torture: -slips has %q: use none, or some of %v\n", name, year.Slips)
			os.Exit(2)
		}
		slips = append(slips, year.Slip(name))
	}
	return slips
}

// arena runs seeds one after the other, on a server of its own.
type arena struct {
	run   func(ctx context.Context, seed uint64) (summary string, err error)
	close func() error
}

// kind is a kind of seeds.
type kind struct {
	flags  string   // that select it
	build  []string // flags of go build
	atOnce int      // how many seeds run at the same time
	open   func(context.Context, torture.Options) (arena, error)
}

var (
	// With two seeds on two cores, some strikes miss their moments.
	faults = kind{build: effort.Race(), atOnce: 1, open: func(ctx context.Context, o torture.Options) (arena, error) {
		a, err := torture.Open(ctx, o)
		return arena{func(ctx context.Context, seed uint64) (string, error) { return "ok", a.Run(ctx, seed) }, a.Close}, err
	}}
	// Each seed starts its own servers.
	blows = kind{flags: " -chaos", atOnce: 1, open: func(_ context.Context, o torture.Options) (arena, error) {
		run := func(ctx context.Context, seed uint64) (string, error) { return "ok", torture.RunBlow(ctx, seed, o) }
		return arena{run, func() error { return nil }}, nil
	}}
)

// The parts of a seed of the invoice simulation.
const (
	periods  = "periods"
	recovery = "recovery"
)

// simulation returns the kind that checks invoices. A seed starts weir dozens of times, which the race detector would slow down.
// It also waits for weir's pauses between reads.
func simulation(s invoices.Options, part string) kind {
	flags := fmt.Sprintf(" -invoices -metronome=%t -plain=%t -part=%s", s.Provider == invoices.Metronome, s.Plain, part)
	return kind{flags: flags, atOnce: 2 * runtime.NumCPU(), open: func(ctx context.Context, o torture.Options) (arena, error) {
		a, err := invoices.Open(ctx, invoices.Options{
			Program: o.Program, Provider: s.Provider, Plain: s.Plain, Dir: o.Dir, Keep: o.Keep,
		})
		if err != nil {
			return arena{}, err
		}
		return arena{func(ctx context.Context, seed uint64) (string, error) {
			return playParts(ctx, a, seed, part)
		}, a.Close}, nil
	}}
}

// playParts plays one part of a seed, or both if part is "". A part that passes is reported even if the other fails.
func playParts(ctx context.Context, a *invoices.Arena, seed uint64, part string) (summary string, err error) {
	var passed []string
	var failures []error
	note := func(name string, result fmt.Stringer, err error) {
		if err != nil {
			failures = append(failures, err)
			return
		}
		passed = append(passed, fmt.Sprintf("%s: %v", name, result))
	}
	if part != recovery {
		result, err := a.Run(ctx, seed)
		note(periods, result, err)
	}
	if part != periods {
		result, err := a.RunRecovery(ctx, seed)
		note(recovery, result, err)
	}
	summary = strings.Join(passed, "; ")
	if failures != nil && passed != nil {
		failures = append(failures, errors.New("the other part has passed, "+summary))
	}
	return "ok, " + summary, errors.Join(failures...)
}

// business returns the kind in which nothing breaks, and a person is needed only for decisions.
func business(s year.Story, slips string) kind {
	open := func(ctx context.Context, o torture.Options) (arena, error) {
		a, err := year.Open(ctx, year.Options{Program: o.Program, Dir: o.Dir, Keep: o.Keep})
		if err != nil {
			return arena{}, err
		}
		return arena{close: a.Close, run: func(ctx context.Context, seed uint64) (string, error) {
			result, err := a.Run(ctx, seed, s)
			return "ok, " + result.String(), err
		}}, nil
	}
	flags := fmt.Sprintf(" -year -metronome=%t -days %d -every %d -accounts %d -restless=%t -mistake=%s -slips=%s -plain=%t -proposed=%t",
		s.Metronome, s.Days, s.Every, s.Accounts, s.Restless, s.Mistake, slips, s.Plain, s.Proposed)
	return kind{flags: flags, atOnce: 2 * runtime.NumCPU(), open: open}
}

// sharding returns the kind with several databases. Its seeds mostly wait, unless they have many databases.
func sharding(s shards.Options) kind {
	flags := fmt.Sprintf(" -shards -databases %d -servers %d -plain=%t", s.Databases, s.Servers, s.Plain)
	return kind{flags: flags, atOnce: max(1, 6*runtime.NumCPU()/max(s.Databases, 3)), open: func(ctx context.Context, o torture.Options) (arena, error) {
		own := s // workers open their arenas at the same time
		own.Program, own.Dir, own.Keep = o.Program, o.Dir, o.Keep
		a, err := shards.Open(ctx, own)
		return arena{func(ctx context.Context, seed uint64) (string, error) {
			result, err := a.Run(ctx, seed)
			return "ok, " + result.String(), err
		}, a.Close}, err
	}}
}

func run(ctx context.Context, k kind, start, seeds, step uint64, o torture.Options) (failed int, err error) {
	if o.Program != "" {
		if o.Program, err = filepath.Abs(o.Program); err != nil {
			return 0, err
		}
	} else {
		folder, err := os.MkdirTemp("", "weir-torture-build-")
		if err != nil {
			return 0, err
		}
		defer os.RemoveAll(folder)
		o.Program = filepath.Join(folder, "weir")
		build := exec.Command("go", slices.Concat([]string{"build"}, k.build, []string{"-o", o.Program, "./cmd/weir"})...)
		if slices.Contains(k.build, "-race") {
			build.Env = append(build.Environ(), "CGO_ENABLED=1")
		}
		build.Stdout, build.Stderr = os.Stderr, os.Stderr
		if err := build.Run(); err != nil {
			return 0, fmt.Errorf("build weir: %w", err)
		}
	}
	// Each worker has a server of its own to break.
	next := make(chan uint64)
	var mu sync.Mutex
	var workers errgroup.Group
	for range min(uint64(k.atOnce), seeds) {
		workers.Go(func() error {
			arena, err := k.open(ctx, o)
			if err != nil {
				for range next { // or nobody would take the rest
				}
				return err
			}
			defer arena.close()
			for seed := range next {
				begun := time.Now()
				summary, err := arena.run(ctx, seed)
				took := time.Since(begun).Seconds()
				mu.Lock()
				if err == nil {
					fmt.Printf("seed %d: %s, %.1f s\n", seed, summary, took)
				} else {
					failed++
					fmt.Printf("FAILED after %.1f s: %v\nagain: go run ./internal/lab/torture/cmd%s -start %d -seeds 1\n", took, err, k.flags, seed)
				}
				mu.Unlock()
			}
			return nil
		})
	}
	for i := range seeds {
		next <- start + i*step
	}
	close(next)
	return failed, workers.Wait()
}
