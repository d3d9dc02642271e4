package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/lab/bench"
)

// benchCommand returns weir bench, with a subcommand for each measurement.
func (a *app) benchCommand() *cobra.Command {
	var o bench.Options
	c := group("bench", "Measure latency, throughput and cost against a baseline on this machine",
		a.benchLatency(&o), a.benchDrain(&o), a.benchCost(&o), a.benchPoison(&o), a.benchHotKey(&o), a.benchIdle(&o), a.benchMemory(&o), a.benchSoak(&o), a.benchUsage(&o),
		a.benchEnqueue(&o), a.benchDatabases(&o), a.benchYears(&o))
	c.Long = `Measure a relay that runs in a process of its own, as with weir run. It uses a private
Postgres, or the empty database that --database-url names.

Results depend on the machine, so each measurement alternates between weir and a baseline,
and prints both results and their ratio.`
	flags := c.PersistentFlags()
	flags.StringVar(&o.Dir, "dir", "", "`folder` for the private Postgres (default: in memory, where an fsync costs nothing)")
	flags.BoolVar(&o.Force, "force", false, "use the database even if it already has items")
	flags.StringToStringVar(&o.Settings, "postgres", nil, "more settings of the private Postgres, such as `autovacuum=off`")
	flags.StringVar(&o.Program, "program", "", "`executable` of another version of weir, to measure its relay (default: this one)")
	flags.IntVar(&o.Prefill, "prefill", 0, "number of settled `items` to insert first")
	return c
}

func (a *app) benchLatency(o *bench.Options) *cobra.Command {
	l := bench.LatencyOptions{}
	c := measurement(a, o, &l, &l.Options, bench.MeasureLatency, &cobra.Command{
		Use:   "latency",
		Short: "Measure the time from commit to request against a minimal loop",
		Long: `Measure the time from commit to request on an idle server, against a minimal loop.

Then measure it on a busy server, compared with the time of the bulk that makes it busy:

  - at 100 items a second, while the application fills a table of its own
  - for one item, when a relay starts on another customer's backlog`,
	})
	c.Flags().Float64Var(&l.Rate, "rate", 500, "number of items a `second`")
	c.Flags().IntVar(&l.Rounds, "rounds", 5, "number of rounds; each measures the minimal loop and weir")
	c.Flags().DurationVar(&l.Slice, "slice", 5*time.Second, "duration of one measurement")
	c.Flags().IntVar(&l.Busy, "busy", 3_000_000, "number of `rows` that the application inserts beside the items; 0 leaves it out")
	c.Flags().IntVar(&l.Backlog, "backlog", 150_000, "number of `items` in the backlog on which a relay starts; 0 leaves it out")
	return c
}

func (a *app) benchDrain(o *bench.Options) *cobra.Command {
	d := bench.DrainOptions{}
	c := measurement(a, o, &d, &d.Options, bench.MeasureDrain, &cobra.Command{
		Use:   "drain",
		Short: "Measure how fast a backlog drains against the same SQL without a relay",
	})
	c.Flags().IntVar(&d.Items, "items", 200_000, "number of `items` in each backlog")
	c.Flags().IntVar(&d.Rounds, "rounds", 3, "number of rounds; in each, plain SQL and weir drain a backlog")
	c.Flags().BoolVar(&d.NoSlot, "no-stream", false, "drain without reading the write-ahead log")
	c.Flags().BoolVar(&d.Ordered, "ordered", false, "compare one key of an ordered lane with an unordered lane, instead of weir with plain SQL")
	c.Flags().StringVar(&d.Kafka, "kafka", "", "send to the topic weir_bench of the broker at `host:port`, instead of nowhere")
	return c
}

func (a *app) benchCost(o *bench.Options) *cobra.Command {
	k := bench.CostOptions{}
	c := measurement(a, o, &k, &k.Options, bench.MeasureCost, &cobra.Command{
		Use:   "cost",
		Short: "Measure the CPU time, system calls and WAL that one item costs",
		Long: `Measure what one item of a backlog costs the relay, the backends that serve it, the
walsender and the rest of Postgres, until the relay has read the item's changes from the WAL.

With --baseline, compare with an earlier report. Differences don't fail the command.`,
	})
	c.Flags().IntVar(&k.Items, "items", 60_000, "number of `items` in each backlog")
	c.Flags().IntVar(&k.Rounds, "rounds", 3, "number of backlogs to drain")
	c.Flags().StringVar(&k.Baseline, "baseline", "", "`file` with the output of an earlier weir bench cost --json")
	return c
}

func (a *app) benchPoison(o *bench.Options) *cobra.Command {
	p := bench.PoisonOptions{}
	c := measurement(a, o, &p, &p.Options, bench.MeasurePoison, &cobra.Command{
		Use:   "poison",
		Short: "Measure how failing customers slow down the others",
		Long: `Measure the time from commit to acceptance for healthy customers, while the provider fails
requests for 0, 1, 10 and 50 % of all customers. Each measurement starts a new relay, which has
to find out which customers fail.`,
	})
	c.Flags().Float64Var(&p.Rate, "rate", 500, "number of items a `second`")
	c.Flags().IntVar(&p.Rounds, "rounds", 5, "number of rounds; each measures every percentage")
	c.Flags().DurationVar(&p.Slice, "slice", 10*time.Second, "duration of one measurement")
	c.Flags().StringVar(&p.Kind, "kind", "fail", "`fault` of the failing requests: fail (status 500), hang, reset, rate_limit, or another one of weir sandbox")
	return c
}

func (a *app) benchHotKey(o *bench.Options) *cobra.Command {
	h := bench.HotKeyOptions{}
	c := measurement(a, o, &h, &h.Options, bench.MeasureHotKey, &cobra.Command{
		Use:   "hotkey",
		Short: "Measure how customers with a burst of items slow down the others",
		Long: `Measure the latency of a thousand customers while zero, one or ten other customers each report
a burst of items. Stripe takes one call at a time for a customer and meter, so the burst is
compared with a client that makes one call after the other.

Before that, measure three single events:

  - how fast a burst for many customers leaves, compared with what the lane's limits allow
  - how long one item waits behind another customer's bulk, compared with the bulk's INSERT
  - how fast a backlog leaves if calls take 200 or 300 ms, compared with the lane's rate limit`,
	})
	c.Flags().Float64Var(&h.Rate, "rate", 100, "number of items a `second` from the thousand customers")
	c.Flags().IntVar(&h.Bulk, "bulk", 10_000, "number of `items` in each burst")
	c.Flags().IntVar(&h.Rounds, "rounds", 3, "number of rounds; each measures every case")
	c.Flags().DurationVar(&h.Slice, "slice", 10*time.Second, "duration of one measurement; 0 measures only the single events")
	c.Flags().IntVar(&h.Burst, "burst", 500, "number of `items` in the burst for many customers; 0 leaves it out")
	c.Flags().IntVar(&h.Slow, "slow", 10_000, "number of `items` in the backlog with slow calls; 0 leaves it out")
	c.Flags().IntVar(&h.Behind, "behind", 30_000, "number of `items` in the bulk that one item waits behind; 0 leaves it out")
	return c
}

func (a *app) benchIdle(o *bench.Options) *cobra.Command {
	i := bench.IdleOptions{}
	c := measurement(a, o, &i, &i.Options, bench.MeasureIdle, &cobra.Command{
		Use:   "idle",
		Short: "Measure how much work an idle relay causes in the database",
	})
	c.Flags().DurationVar(&i.Duration, "duration", time.Minute, "how long to watch an idle relay")
	return c
}

func (a *app) benchYears(o *bench.Options) *cobra.Command {
	y := bench.YearsOptions{}
	c := measurement(a, o, &y, &y.Options, bench.MeasureYears, &cobra.Command{
		Use:   "years",
		Short: "Measure the pages that an idle relay reads, with one year of data and with ten",
		Long: `Fill one database with a year of hourly windows and their items, and another one with ten
years. Count the pages that a relay reads in each while it counts usage, reconciles and
compares invoices, and nothing new arrives.

Nobody waits for an hour. The relay is started several times, each time with other timers due,
and their pages count as often as they fire in an hour. With the default size, use --dir.`,
	})
	c.Flags().IntVar(&y.Items, "items", 1_000_000, "number of `items` in a year, and of windows")
	c.Flags().BoolVar(&y.Unconfirmed, "unconfirmed", false, "leave most items accepted: a broker's, and Stripe's that are older than 61 days")
	c.Flags().BoolVar(&y.Quick, "quick", false, "leave out the timers that take a minute to measure")
	return c
}

func (a *app) benchDatabases(o *bench.Options) *cobra.Command {
	d := bench.DatabasesOptions{}
	c := measurement(a, o, &d, &d.Options, bench.MeasureDatabases, &cobra.Command{
		Use:   "databases",
		Short: "Measure what many databases cost a relay against a single one",
		Long: `Measure the memory and connections of each further idle database, and the CPU time of an item
in a backlog and at a steady rate. The command does so twice: with a server and a slot for each
database, and with all of them polled on one server.`,
	})
	c.Flags().IntVar(&d.Databases, "databases", 20, "number of `databases`")
	c.Flags().Float64Var(&d.Rate, "rate", 500, "number of items a `second`, over all databases")
	c.Flags().IntVar(&d.Backlog, "items", 20_000, "number of `items` in a backlog, over all databases")
	c.Flags().IntVar(&d.Rounds, "rounds", 3, "number of rounds; each measures one database and many")
	c.Flags().DurationVar(&d.Slice, "slice", 4*time.Second, "duration of one measurement")
	c.Flags().DurationVar(&d.Idle, "idle", time.Minute, "how long to watch the idle relays")
	return c
}

func (a *app) benchMemory(o *bench.Options) *cobra.Command {
	m := bench.MemoryOptions{}
	c := measurement(a, o, &m, &m.Options, bench.MeasureMemory, &cobra.Command{
		Use:   "memory",
		Short: "Measure the relay's memory while the provider is down and items pile up",
	})
	c.Flags().IntVar(&m.Items, "items", 1_000_000, "number of `items` that wait")
	c.Flags().DurationVar(&m.Watch, "watch", 15*time.Second, "how long to watch the relay while they wait")
	return c
}

func (a *app) benchSoak(o *bench.Options) *cobra.Command {
	s := bench.SoakOptions{}
	c := measurement(a, o, &s, &s.Options, bench.MeasureSoak, &cobra.Command{
		Use:   "soak",
		Short: "Keep up a load, and check that nothing is lost or billed twice",
		Long: `Keep up a load against a slow Stripe sandbox. The command fails if the sandbox's ledger shows
that an item was lost or billed twice.`,
	})
	c.Flags().Float64Var(&s.Rate, "rate", 1000, "number of items a `second`")
	c.Flags().DurationVar(&s.Duration, "duration", time.Minute, "how long to keep up the load")
	c.Flags().DurationVar(&s.Latency, "latency", 200*time.Millisecond, "how long the sandbox takes to respond")
	c.Flags().BoolVar(&s.Stream, "stream", false, "send through Stripe's meter event stream")
	c.Flags().IntVar(&s.Batch, "batch", 1, "number of items that the producer commits in one transaction")
	return c
}

func (a *app) benchUsage(o *bench.Options) *cobra.Command {
	u := bench.UsageOptions{}
	c := measurement(a, o, &u, &u.Options, bench.MeasureUsage, &cobra.Command{
		Use:   "usage",
		Short: "Measure how fast raw usage is inserted and counted",
		Long: `Measure what counting raw usage costs:

  - how fast a relay counts a backlog, compared with a plain GROUP BY
  - how long other tenants' usage waits behind one large COPY
  - how much counting slows down producers, compared with a relay that only streams, and
    how long it takes until a row is counted in its window
  - how much memory it needs for many series
  - how much 50,000 rows a second delay the delivery of items
  - how long weir.usage_so_far takes among many series, while rows arrive

The command fails if the windows' totals differ from the inserted rows.`,
	})
	c.Flags().IntVar(&u.Rounds, "rounds", 2, "number of rounds; each inserts usage alone, and beside a relay that streams, and beside one that also counts")
	c.Flags().DurationVar(&u.Slice, "slice", 2*time.Second, "duration of one measurement")
	c.Flags().IntVar(&u.Rows, "rows", 1_000_000, "number of `rows` in the backlog")
	c.Flags().IntVar(&u.Series, "series", 100_000, "number of `series` to bill at once")
	c.Flags().IntVar(&u.Copy, "copy", 3_000_000, "number of `rows` in the large COPY")
	c.Flags().StringSliceVar(&u.Parts, "only", nil, "measure only these `parts`: "+strings.Join(bench.UsageParts(), ", "))
	return c
}

func (a *app) benchEnqueue(o *bench.Options) *cobra.Command {
	e := bench.EnqueueOptions{}
	c := measurement(a, o, &e, &e.Options, bench.MeasureEnqueue, &cobra.Command{
		Use:   "enqueue",
		Short: "Measure the server's CPU time for an enqueue against a plain outbox table",
		Long: `Measure the CPU time that a producer's backend spends on one committed item: with a prepared
INSERT, with weir.enqueue(), with outbox.Enqueue, and as one row of a bulk. No relay runs.`,
	})
	c.Flags().IntVar(&e.Items, "items", 500, "number of `items` in one measurement, each in its own transaction")
	c.Flags().IntVar(&e.Bulk, "bulk", 5000, "number of `items` in each bulk")
	c.Flags().IntVar(&e.Rounds, "rounds", 15, "number of rounds; each measures the plain table and weir")
	return c
}

type report interface{ Rows() [][]string }

// measurement completes a command that measures with options, of which common are those of all measurements.
func measurement[O any, R report](a *app, common *bench.Options, options *O, own *bench.Options, run func(context.Context, O) (R, error), c *cobra.Command) *cobra.Command {
	c.Args = cobra.NoArgs
	c.RunE = func(c *cobra.Command, _ []string) error {
		*own = *common
		return measure(c.Context(), a, own, func(ctx context.Context) (R, error) { return run(ctx, *options) })
	}
	return c
}

// measure runs a measurement and prints its report.
func measure[R report](ctx context.Context, a *app, o *bench.Options, run func(context.Context) (R, error)) error {
	if a.databaseURL != "" {
		o.URL = a.databaseURL
	}
	program, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find weir's own executable: %w", err)
	}
	var log strings.Builder
	o.Program, o.Log = cmp.Or(o.Program, program), &log
	o.Progress = func(step string) { fmt.Fprintf(a.stderr, "%s\n", step) }
	r, err := run(ctx)
	if err != nil {
		if log.Len() > 0 {
			fmt.Fprintf(a.stderr, "The relay's log:\n%s\n", log.String())
		}
		return err
	}
	if err := a.emit(r, func(w io.Writer) { table(w, nil, r.Rows()) }); err != nil {
		return err
	}
	if r, ok := any(r).(interface{ Err() error }); ok {
		return r.Err()
	}
	return nil
}
