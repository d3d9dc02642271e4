// This program compares weir with Debezium, to a webhook and to a real Kafka, and with River to the webhook.
// ../README.md has the method.
//
//	producers ── COMMIT ──> Postgres ──> relay ──> webhook, or broker and consumer ──> arrivals
//
// An arm is a relay with its settings and its destination. In each round, each arm has a turn: it gets a new Postgres,
// starts, warms up, and goes through the trials. A turn fails if an item is lost or breaks the arm's order. The other
// turns go on, and the program fails after it has printed its tables.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/weir-relay/weir/internal/lab/peers/checkout"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout, os.Stderr); err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "peers:", err)
		os.Exit(1)
	}
}

// options are the flags, whose help describes them.
type options struct {
	weir        string
	postgresDir string
	arms        []arm
	trials      []trial
	crash       bool
	rounds      int
	slice       time.Duration
	step        time.Duration
	snapshot    time.Duration
	plot        string
	backlog     int
	bulk        int
	warmItems   int
	warmLimit   time.Duration
	patience    time.Duration
}

func parseOptions(args []string, stderr io.Writer) (options, error) {
	var o options
	flags := flag.NewFlagSet("debezium", flag.ContinueOnError)
	flags.SetOutput(stderr)
	arms := flags.String("arms", "", fmt.Sprintf("measure the arms that match this `expression`, of %v", allArms()))
	trials := flags.String("trials", "200,1000,busy,backlog,highest,snapshot,crash",
		"`list` of a turn's trials; a number is commits a second. Name a trial again to repeat it; crash runs once, last")
	flags.StringVar(&o.weir, "weir", "", "weir's `executable` (default: compile this checkout)")
	flags.StringVar(&o.postgresDir, "dir", "", "`folder` for the private Postgres (default: in memory)")
	flags.IntVar(&o.rounds, "rounds", 3, "number of turns for each arm")
	flags.DurationVar(&o.slice, "slice", 4*time.Second, "length of a trial at a rate, and of crash")
	flags.DurationVar(&o.step, "step", 2*time.Second, "highest: how long each rate is tried")
	flags.DurationVar(&o.snapshot, "snapshot", 2*time.Minute, "snapshot: how long another session holds it")
	flags.StringVar(&o.plot, "plot", "", "snapshot: write the waits over time to this SVG `file`")
	flags.IntVar(&o.backlog, "items", 30_000, "backlog: number of `items`")
	flags.IntVar(&o.bulk, "busy", 3_000_000, "busy: `rows` of the large INSERT")
	flags.IntVar(&o.warmItems, "warm-items", 30_000, "`items` of the backlog that warms a JVM up; weir gets a tenth")
	flags.DurationVar(&o.warmLimit, "warm", 30*time.Second, "longest time for single items to warm a JVM up after that")
	flags.DurationVar(&o.patience, "patience", 3*time.Minute, "limit for a start or a trial, beyond its snapshot; later items count as lost")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	if min(o.rounds, o.backlog) < 1 || min(o.slice, o.step, o.snapshot) <= 0 {
		return o, errors.New("-rounds, -items, -slice, -step and -snapshot must be above 0")
	}
	for name := range strings.SplitSeq(*trials, ",") {
		if name == "crash" {
			o.crash = true
			continue
		}
		next, err := o.parseTrial(name)
		if err != nil {
			return o, err
		}
		o.trials = append(o.trials, next)
	}
	if o.plot != "" && !slices.ContainsFunc(o.trials, func(t trial) bool { return t.name == "snapshot" }) {
		return o, errors.New("-plot needs the trial snapshot: add it to -trials")
	}
	wanted, err := regexp.Compile(*arms)
	if err != nil {
		return o, fmt.Errorf("-arms: %w", err)
	}
	o.arms = slices.DeleteFunc(allArms(), func(a arm) bool { return !wanted.MatchString(a.String()) })
	if len(o.arms) == 0 {
		return o, fmt.Errorf("-arms matches none of %v", allArms())
	}
	return o, nil
}

// comparison is what the turns share.
type comparison struct {
	options
	dir      string
	java     java
	broker   *broker // nil until a turn needs it
	progress *log.Logger
	report   report
	curves   map[arm]curve // of each arm's last snapshot
}

func run(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	if len(args) == 3 && args[0] == riverCommand {
		return runRiver(ctx, args[1], args[2])
	}
	o, err := parseOptions(args, stderr)
	if err != nil {
		return err
	}
	c := &comparison{options: o, progress: log.New(stderr, "", log.Ltime), curves: map[arm]curve{}}
	if c.dir, err = os.MkdirTemp("", "weir-peers-"); err != nil {
		return err
	}
	defer os.RemoveAll(c.dir)
	if err := c.installPrograms(ctx); err != nil {
		return err
	}
	err = c.takeTurns(ctx)
	if c.broker != nil {
		err = errors.Join(err, c.broker.Kill())
	}
	c.report.print(stdout, c.arms)
	if c.plot != "" {
		err = errors.Join(err, os.WriteFile(c.plot, drawPlot(c.arms, c.curves, c.snapshot), 0o644))
	}
	return err
}

func (c *comparison) installPrograms(ctx context.Context) (err error) {
	if slices.ContainsFunc(c.arms, arm.needsJava) {
		c.java, err = installJava(ctx, c.progress)
		if errors.Is(err, exec.ErrNotFound) {
			c.report.note(fmt.Sprintf("Debezium and Kafka are left out: install a JDK 17 or later and Maven (%v).", err))
			c.progress.Print("no JDK or no Maven: going on without Debezium and Kafka")
			c.arms = slices.DeleteFunc(c.arms, arm.needsJava)
		} else if err != nil {
			return err
		}
	}
	if c.weir != "" {
		return nil
	}
	c.progress.Print("building weir")
	c.weir, err = checkout.Build(ctx, c.dir)
	return err
}

// takeTurns reverses the arms after each round, so that a drift of the machine's speed favours none of them.
func (c *comparison) takeTurns(ctx context.Context) error {
	var failures error
	arms := slices.Clone(c.arms)
	for round := 1; round <= c.rounds; round++ {
		for _, a := range arms {
			if ctx.Err() != nil {
				return errors.Join(failures, context.Cause(ctx))
			}
			c.progress.Printf("%v: round %d of %d", a, round, c.rounds)
			t := &turn{comparison: c, arm: a, topic: fmt.Sprintf("%s-%d", a.name, round)}
			if err := t.run(ctx); err != nil {
				c.progress.Printf("%v FAILED: %v\n%s", a, err, endOfLog(t.home))
				c.report.note(fmt.Sprintf("%v FAILED in round %d. Its figures until then are included.", a, round))
				failures = errors.Join(failures, fmt.Errorf("%v, round %d: %w", a, round, err))
			}
		}
		slices.Reverse(arms)
	}
	return failures
}
