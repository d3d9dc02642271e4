package trial

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/trial/measure"
)

func benchCommand() *kit.Command {
	o := &measure.Options{}
	c := Bench(o, benchSoak(o), benchMemory(o), benchYears(o))
	c.StringVar(&o.Program, "program", "", "`executable` of another version of weir, to measure its relay (default: this one)")
	return c
}

// Bench returns a group of measurements, with flags for the options that they share.
func Bench(o *measure.Options, measurements ...*kit.Command) *kit.Command {
	c := kit.Group("bench", "Measure latency, throughput and cost on this machine", measurements...)
	c.Long = `Measure a relay that runs in a process of its own, as with weir run. It uses a private
Postgres, or the empty database that --database-url names.`
	c.StringVar(&o.Dir, "dir", "", "`folder` for the private Postgres (default: in memory, where an fsync costs nothing)")
	c.BoolVar(&o.Force, "force", false, "use the database even if it already has items")
	c.StringToStringVar(&o.Settings, "postgres", nil, "more settings of the private Postgres, such as `autovacuum=off`")
	c.IntVar(&o.Prefill, "prefill", 0, "number of finished `items` to insert first")
	return c
}

func benchYears(o *measure.Options) *kit.Command {
	c, y := Measurement(o, measure.MeasureYears, &kit.Command{
		Use:   "years",
		Short: "Measure the pages that an idle relay reads, with one year of data and with ten",
		Long: `Fill one database with a year of hourly windows and their items, and another one with ten
years. Count the pages that a relay reads in each while it counts usage, reconciles and
compares invoices, and nothing new arrives.

The result is for one hour, but the command doesn't wait that long. It starts the relay several
times, each time with different background jobs due, and multiplies each job's pages by how often the
job runs in an hour. The default size is large, so use --dir to put the databases on a disk.`,
	})
	c.IntVar(&y.Items, "items", 1_000_000, "number of `items` in a year, and of windows")
	c.BoolVar(&y.Unconfirmed, "unconfirmed", false, "leave most items accepted instead of confirmed: all of a broker's, "+
		"and those sent to Stripe over 61 days ago")
	c.BoolVar(&y.Quick, "quick", false, "leave out the background jobs that take a minute to measure")
	return c
}

func benchMemory(o *measure.Options) *kit.Command {
	c, m := Measurement(o, measure.MeasureMemory, &kit.Command{
		Use:   "memory",
		Short: "Measure the relay's memory while the provider is down and items pile up",
	})
	c.IntVar(&m.Items, "items", 1_000_000, "number of `items` that wait")
	c.DurationVar(&m.Watch, "watch", 15*time.Second, "how long to watch the relay while they wait")
	return c
}

func benchSoak(o *measure.Options) *kit.Command {
	c, s := Measurement(o, measure.MeasureSoak, &kit.Command{
		Use:   "soak",
		Short: "Keep up a load, and check that nothing is lost or billed twice",
		Long: `Keep up a load against a slow sandbox. The command fails if the sandbox's ledger shows
that an item was lost or billed twice. The report has each minute's rate, latency, pages, WAL,
database size and memory. --way chooses what is sent:

  items     from weir.outbox to Stripe
  usage     from weir.usage to Stripe or Metronome
  messages  from weir.outbox to a webhook that answers at once
  table     from a plain outbox table to that webhook

The relay sends to the sandbox in live mode, with default settings, and Stripe's sandbox enforces
Stripe's rate limits. Each customer's sum in the sandbox must be exact. With --way items, the report
also shows the refused requests, the share of items that took Stripe's meter event stream, and how
many items were still waiting when the load ended.

--production adds what a real server has: a disk (--dir, or else /var/tmp), Postgres's usual
checkpoints, a second relay, reconciling, the removal of messages after ten minutes, and an old
snapshot during the middle third of the run.

Raw usage is timed until the provider has it. --provider, --every, --followed, --kill and --outage
work only with --way usage.`,
	})
	c.Float64Var(&s.Rate, "rate", 1000, "number of items a `second`")
	c.DurationVar(&s.Duration, "duration", time.Minute, "how long to keep up the load")
	c.DurationVar(&s.Latency, "latency", 200*time.Millisecond, "how long the sandbox takes to respond")
	c.DurationVar(&s.Distance, "distance", 0, "delay to add to each round trip between the relays and Postgres, "+
		"as if it ran on another host")
	c.BoolVar(&s.Stream, "stream", false, "set stream: true, so that every item takes Stripe's meter event stream")
	c.IntVar(&s.Relays, "relays", 0, "`number` of relays (default: 1, or 2 with --production)")
	c.IntVar(&s.Batch, "batch", 1, "number of items that the producer commits in one transaction")
	c.StringVar(&s.Way, "way", "items", "`kind` of the events: items, usage, messages or table")
	c.StringVar(&s.Order, "order", "per_key", "`order` of the lane to the webhook")
	c.PositiveVar(&s.Keys, "keys", 20, "`number` of ordering keys among the messages to the webhook")
	c.BoolVar(&s.Production, "production", false, "run on a disk, with two relays, background work and an old snapshot")
	c.DurationVar(&s.Interval, "interval", time.Minute, "duration of each line in the report over time")
	c.StringVar(&s.Provider, "provider", "stripe", "`name` of the sandbox that gets raw usage: stripe or metronome")
	c.DurationVar(&s.Every, "every", time.Second, "how often raw usage is sent (the meter's setting every), from 1s to 5m")
	c.PositiveVar(&s.Customers, "customers", 1000, "`number` of customers who share the items or the raw usage")
	c.BoolVar(&s.Unequal, "unequal", false, "let the nth customer make 1/n of the first one's items")
	c.BoolVar(&s.Followed, "followed", false, "insert the raw usage into a table that weir follows, instead of weir.usage")
	c.BoolVar(&s.Kill, "kill", false, "kill a relay with SIGKILL in the first third of the run, and start it again")
	c.DurationVar(&s.Outage, "outage", 0, "how long the provider is down, from the start of the last third of the run")
	return c
}

// embedding is a pointer to the options of one measurement.
type embedding[O any] interface {
	*O
	Common() *measure.Options
}

// Measurement completes a command, and returns the options for its flags. common are those of all measurements.
func Measurement[O any, P embedding[O], R measure.Report](
	common *measure.Options, run func(context.Context, O) (R, error), c *kit.Command,
) (*kit.Command, P) {
	var options P = new(O)
	c.On = kit.NoDatabase
	c.Run = func(ctx context.Context, a *kit.App) error {
		program, err := os.Executable()
		if err != nil {
			return fmt.Errorf("find weir's own executable: %w", err)
		}
		var log strings.Builder
		own := options.Common()
		*own = *common
		own.URL = a.DatabaseURL
		own.Program = cmp.Or(own.Program, program)
		own.Log = &log
		own.Progress = func(step string) { fmt.Fprintln(a.Stderr, step) }
		r, rows, err := measure.Measure(ctx, run, *options)
		if err != nil {
			if log.Len() > 0 {
				a.Stderr.Say("The relay's log:\n%s", &log)
			}
			return err
		}
		t := a.Result(r).Table()
		for _, row := range rows {
			values := []any{}
			for _, value := range row {
				values = append(values, value)
			}
			t.Row(values...)
		}
		t.Print()
		if r, ok := any(r).(interface{ Err() error }); ok {
			return r.Err()
		}
		return nil
	}
	return c, options
}
