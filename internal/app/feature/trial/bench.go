package trial

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/lab/bench"
)

// benchCommand returns weir bench, with a subcommand for each measurement.
func benchCommand() *kit.Command {
	o := &bench.Options{}
	c := kit.Group("bench", "Measure latency, throughput and cost against a baseline on this machine",
		benchLatency(o), benchDrain(o), benchCost(o), benchPoison(o), benchHotKey(o), benchIdle(o), benchMemory(o),
		benchSoak(o), benchUsage(o), benchEnqueue(o), benchDatabases(o), benchYears(o), benchTables(o), benchCompany(o),
		benchAging(o))
	c.Long = `Measure a relay that runs in a process of its own, as with weir run. It uses a private
Postgres, or the empty database that --database-url names.

Results depend on the machine, so each measurement alternates between weir and a baseline,
and prints both results and their ratio.`
	c.StringVar(&o.Dir, "dir", "", "`folder` for the private Postgres (default: in memory, where an fsync costs nothing)")
	c.BoolVar(&o.Force, "force", false, "use the database even if it already has items")
	c.StringToStringVar(&o.Settings, "postgres", nil, "more settings of the private Postgres, such as `autovacuum=off`")
	c.StringVar(&o.Program, "program", "", "`executable` of another version of weir, to measure its relay (default: this one)")
	c.IntVar(&o.Prefill, "prefill", 0, "number of finished `items` to insert first")
	return c
}

func benchLatency(o *bench.Options) *kit.Command {
	c, l := measurement(o, bench.MeasureLatency, &kit.Command{
		Use:   "latency",
		Short: "Measure the time from commit to request against a minimal loop",
		Long: `Measure the time from commit to request on an idle server, against a minimal loop.

Then measure it on a busy server, compared with the time of the bulk that makes it busy:

  - at 100 items a second, while the application fills a table of its own
  - for one item, when a relay starts on another customer's backlog`,
	})
	c.Float64Var(&l.Rate, "rate", 500, "number of items a `second`")
	c.IntVar(&l.Rounds, "rounds", 5, "number of rounds; each measures the minimal loop and weir")
	c.DurationVar(&l.Slice, "slice", 5*time.Second, "duration of one measurement")
	c.IntVar(&l.Busy, "busy", 3_000_000, "number of `rows` that the application inserts beside the items; 0 leaves it out")
	c.IntVar(&l.Backlog, "backlog", 150_000, "number of `items` in the backlog on which a relay starts; 0 leaves it out")
	return c
}

func benchTables(o *bench.Options) *kit.Command {
	c, t := measurement(o, bench.MeasureTriggers, &kit.Command{
		Use:   "tables",
		Short: "Measure what writing a followed table costs against a bare table",
	})
	c.PositiveVar(&t.Statements, "items", 100, "number of one-row `statements` in each measurement")
	c.PositiveVar(&t.Bulk, "bulk", 3000, "number of `rows` in each bulk statement")
	c.PositiveVar(&t.Rounds, "rounds", 25, "number of rounds")
	return c
}

func benchDrain(o *bench.Options) *kit.Command {
	c, d := measurement(o, bench.MeasureDrain, &kit.Command{
		Use:   "drain",
		Short: "Measure how fast a backlog drains against the same SQL without a relay",
	})
	c.IntVar(&d.Items, "items", 200_000, "number of `items` in each backlog")
	c.IntVar(&d.Rounds, "rounds", 3, "number of rounds; in each, plain SQL and weir drain a backlog")
	c.BoolVar(&d.NoSlot, "no-stream", false, "drain without reading the write-ahead log")
	c.BoolVar(&d.Ordered, "ordered", false, "compare one key of an ordered lane with an unordered lane, instead of weir with plain SQL")
	c.StringVar(&d.Kafka, "kafka", "", "send to the topic weir_bench of the broker at `host:port`, instead of nowhere")
	return c
}

func benchCost(o *bench.Options) *kit.Command {
	c, k := measurement(o, bench.MeasureCost, &kit.Command{
		Use:   "cost",
		Short: "Measure the CPU time, system calls and WAL that one item costs",
		Long: `Measure what one item of a backlog costs the relay, the backends that serve it, the
walsender and the rest of Postgres, until the relay has read the item's changes from the WAL.

With --baseline, compare with an earlier report. Times depend on the machine, so --check only
compares the counts: WAL and pages.`,
	})
	c.IntVar(&k.Items, "items", 60_000, "number of `items` in each backlog")
	c.IntVar(&k.Rounds, "rounds", 3, "number of backlogs to drain")
	c.StringVar(&k.Baseline, "baseline", "", "`file` with the output of an earlier weir bench cost --json")
	c.BoolVar(&k.Check, "check", false, "fail if a count is over a quarter above the baseline")
	return c
}

func benchPoison(o *bench.Options) *kit.Command {
	c, p := measurement(o, bench.MeasurePoison, &kit.Command{
		Use:   "poison",
		Short: "Measure how failing customers slow down the others",
		Long: `Measure the time from commit to acceptance for healthy customers, while the provider fails
requests for 0, 1, 10 and 50 % of all customers. Each measurement starts a new relay, which has
to find out which customers fail.`,
	})
	c.Float64Var(&p.Rate, "rate", 500, "number of items a `second`")
	c.IntVar(&p.Rounds, "rounds", 5, "number of rounds; each measures every percentage")
	c.DurationVar(&p.Slice, "slice", 10*time.Second, "duration of one measurement")
	c.StringVar(&p.Kind, "kind", "fail", "`fault` of the failing requests: fail (status 500), hang, reset, rate_limit, or another one of weir sandbox")
	return c
}

func benchHotKey(o *bench.Options) *kit.Command {
	c, h := measurement(o, bench.MeasureHotKey, &kit.Command{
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
	c.Float64Var(&h.Rate, "rate", 100, "number of items a `second` from the thousand customers")
	c.IntVar(&h.Bulk, "bulk", 10_000, "number of `items` in each burst")
	c.IntVar(&h.Rounds, "rounds", 3, "number of rounds; each measures every case")
	c.DurationVar(&h.Slice, "slice", 10*time.Second, "duration of one measurement; 0 measures only the single events")
	c.IntVar(&h.Burst, "burst", 500, "number of `items` in the burst for many customers; 0 leaves it out")
	c.IntVar(&h.Slow, "slow", 10_000, "number of `items` in the backlog with slow calls; 0 leaves it out")
	c.IntVar(&h.Behind, "behind", 30_000, "number of `items` in the bulk that one item waits behind; 0 leaves it out")
	return c
}

func benchIdle(o *bench.Options) *kit.Command {
	c, i := measurement(o, bench.MeasureIdle, &kit.Command{
		Use:   "idle",
		Short: "Measure how much work two idle relays cause in the database",
		Long: `Set up two relays as the guide does, with weir init's settings, a followed table and 1,000
accounts. Count their statements, traffic and connections while nothing happens, while the
application writes only to other tables, and without the stream. Then time items beside new usage.

Relays first run for --duration, so the whole measurement takes five times as long.`,
	})
	c.DurationVar(&i.Duration, "duration", 3*time.Minute, "how long to watch each case")
	c.BoolVar(&i.Pooler, "pooler", false, "connect through a PgBouncer in transaction mode, which must be installed")
	c.BoolVar(&i.OutboxTable, "outbox-table", false, "also have the relays watch an empty outbox table of the application")
	return c
}

func benchYears(o *bench.Options) *kit.Command {
	c, y := measurement(o, bench.MeasureYears, &kit.Command{
		Use:   "years",
		Short: "Measure the pages that an idle relay reads, with one year of data and with ten",
		Long: `Fill one database with a year of hourly windows and their items, and another one with ten
years. Count the pages that a relay reads in each while it counts usage, reconciles and
compares invoices, and nothing new arrives.

Nobody waits for an hour. The relay is started several times, each time with other timers due,
and their pages count as often as they fire in an hour. With the default size, use --dir.`,
	})
	c.IntVar(&y.Items, "items", 1_000_000, "number of `items` in a year, and of windows")
	c.BoolVar(&y.Unconfirmed, "unconfirmed", false, "leave most items accepted: a broker's, and Stripe's that are older than 61 days")
	c.BoolVar(&y.Quick, "quick", false, "leave out the timers that take a minute to measure")
	return c
}

func benchCompany(o *bench.Options) *kit.Command {
	c, k := measurement(o, bench.MeasureCompany, &kit.Command{
		Use:   "company",
		Short: "Measure each background job of a company, in an ordinary hour and when all customers renew",
		Long: `Set a company up with weir init, give it a history, and run a relay through the end of a month.
The command fails unless every invoice line is compared and settled, although the relay is killed.

It needs Linux, a C compiler and pg_stat_statements. For 10,000 customers, use --dir with 20 GB of room.`,
	})
	c.IntSliceVar(&k.Customers, "customers", []int{1000, 10_000}, "`numbers` of paying customers, one for each run")
	c.PositiveVar(&k.BusyOneIn, "one-busy-in", 100, "`number` of customers of whom one has usage every five minutes")
	c.BoolVar(&k.Quick, "quick", false, "leave out the idle minute, and count each hour's usage at once")
	c.BoolVar(&k.Renewal, "renewal", false, "measure only two starts and the renewal")
	c.BoolVar(&k.Young, "young", false, "like --renewal, but with only a week of items and no earlier invoices")
	return c
}

func benchAging(o *bench.Options) *kit.Command {
	c, a := measurement(o, bench.MeasureAging, &kit.Command{
		Use:   "aging",
		Short: "Measure the disk space and WAL of outbox rows as they age",
		Long: `Bill the outbox rows of unequal customers with default retention, through 40 days and a renewal.
Then let the lane's keep pass. The command fails unless the invoices are exact, and all items
are packed and removed in time.

It needs Linux, a C compiler and pg_stat_statements.`,
	})
	c.IntSliceVar(&a.Customers, "customers", []int{2, 20}, "`numbers` of customers, one for each run")
	c.PositiveVar(&a.Daily, "daily", 400, "number of `events` that an average customer makes in a day")
	return c
}

func benchDatabases(o *bench.Options) *kit.Command {
	c, d := measurement(o, bench.MeasureDatabases, &kit.Command{
		Use:   "databases",
		Short: "Measure what many databases cost a relay against a single one",
		Long: `Measure the memory and connections of each further idle database, and the CPU time of an item
in a backlog and at a steady rate. The command does so twice: with a server and a slot for each
database, and with all of them polled on one server.`,
	})
	c.IntVar(&d.Databases, "databases", 20, "number of `databases`")
	c.Float64Var(&d.Rate, "rate", 500, "number of items a `second`, over all databases")
	c.IntVar(&d.Backlog, "items", 20_000, "number of `items` in a backlog, over all databases")
	c.IntVar(&d.Rounds, "rounds", 3, "number of rounds; each measures one database and many")
	c.DurationVar(&d.Slice, "slice", 4*time.Second, "duration of one measurement")
	c.DurationVar(&d.Idle, "idle", time.Minute, "how long to watch the idle relays")
	return c
}

func benchMemory(o *bench.Options) *kit.Command {
	c, m := measurement(o, bench.MeasureMemory, &kit.Command{
		Use:   "memory",
		Short: "Measure the relay's memory while the provider is down and items pile up",
	})
	c.IntVar(&m.Items, "items", 1_000_000, "number of `items` that wait")
	c.DurationVar(&m.Watch, "watch", 15*time.Second, "how long to watch the relay while they wait")
	return c
}

func benchSoak(o *bench.Options) *kit.Command {
	c, s := measurement(o, bench.MeasureSoak, &kit.Command{
		Use:   "soak",
		Short: "Keep up a load, and check that nothing is lost or billed twice",
		Long: `Keep up a load against a slow sandbox. The command fails if the sandbox's ledger shows
that an item was lost or billed twice. The report has each minute's rate, latency, pages, WAL,
database size and memory. --way chooses what is sent:

  items     from weir.outbox to Stripe
  usage     from weir.usage to Stripe or Metronome
  messages  from weir.outbox to a webhook that answers at once
  table     from a plain outbox table to that webhook

A lane to a provider has a live key and default settings, and Stripe's sandbox has Stripe's limits.
Each customer's sum there must be exact. For items, the report also has the refusals, the share of
the meter event stream, and how many items are behind at the load's end.

--production adds what a real server has: a disk (--dir, or else /var/tmp), Postgres's usual
checkpoints, a second relay, reconciling, the removal of messages after ten minutes, and an old
snapshot during the middle third of the run.

Raw usage is timed until the provider has it. Only this way takes --provider, --every, --followed,
--kill and --outage.`,
	})
	c.Float64Var(&s.Rate, "rate", 1000, "number of items a `second`")
	c.DurationVar(&s.Duration, "duration", time.Minute, "how long to keep up the load")
	c.DurationVar(&s.Latency, "latency", 200*time.Millisecond, "how long the sandbox takes to respond")
	c.DurationVar(&s.Distance, "distance", 0, "how much longer a round trip between the relays and Postgres takes, as to another host")
	c.BoolVar(&s.Stream, "stream", false, "set stream: true, so that every item takes Stripe's meter event stream")
	c.IntVar(&s.Relays, "relays", 0, "`number` of relays (default: 1, or 2 with --production)")
	c.IntVar(&s.Batch, "batch", 1, "number of items that the producer commits in one transaction")
	c.StringVar(&s.Way, "way", "items", "`kind` of the events: items, usage, messages or table")
	c.StringVar(&s.Order, "order", "per_key", "`order` of the lane to the webhook")
	c.PositiveVar(&s.Keys, "keys", 20, "`number` of keys among the messages to the webhook")
	c.BoolVar(&s.Production, "production", false, "run on a disk, with two relays, background work and an old snapshot")
	c.DurationVar(&s.Interval, "interval", time.Minute, "duration of each line in the report over time")
	c.StringVar(&s.Provider, "provider", "stripe", "`name` of the sandbox that gets raw usage: stripe or metronome")
	c.DurationVar(&s.Every, "every", time.Second, "the meter's setting every, from 1s to 5m")
	c.PositiveVar(&s.Customers, "customers", 1000, "`number` of customers who share the items or the raw usage")
	c.BoolVar(&s.Unequal, "unequal", false, "let the nth customer make 1/n of the first one's items")
	c.BoolVar(&s.Followed, "followed", false, "insert the raw usage into a table that weir follows, instead of weir.usage")
	c.BoolVar(&s.Kill, "kill", false, "kill a relay with SIGKILL in the first third of the run, and start it again")
	c.DurationVar(&s.Outage, "outage", 0, "how long the provider is down, from the start of the last third of the run")
	return c
}

func benchUsage(o *bench.Options) *kit.Command {
	c, u := measurement(o, bench.MeasureUsage, &kit.Command{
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
	c.IntVar(&u.Rounds, "rounds", 2, "number of rounds; each inserts usage alone, and beside a relay that streams, and beside one that also counts")
	c.DurationVar(&u.Slice, "slice", 2*time.Second, "duration of one measurement")
	c.IntVar(&u.Rows, "rows", 1_000_000, "number of `rows` in the backlog")
	c.IntVar(&u.Series, "series", 100_000, "number of `series` to bill at once")
	c.IntVar(&u.Copy, "copy", 3_000_000, "number of `rows` in the large COPY")
	c.StringSliceVar(&u.Parts, "only", nil, "measure only these `parts`: "+strings.Join(bench.UsageParts(), ", "))
	return c
}

func benchEnqueue(o *bench.Options) *kit.Command {
	c, e := measurement(o, bench.MeasureEnqueue, &kit.Command{
		Use:   "enqueue",
		Short: "Measure the server's CPU time for an enqueue against a plain outbox table",
		Long: `Measure the CPU time that a producer's backend spends on one committed item: with a prepared
INSERT, with weir.enqueue(), with outbox.Enqueue, and as one row of a bulk. It also measures raw
usage, and an outbox table of your own. No relay runs.`,
	})
	c.IntVar(&e.Items, "items", 500, "number of `items` in one measurement, each in its own transaction")
	c.IntVar(&e.Bulk, "bulk", 5000, "number of `items` in each bulk")
	c.IntVar(&e.Rounds, "rounds", 15, "number of rounds; each measures the plain table and weir")
	return c
}

// embedding is a pointer to the options of one measurement.
type embedding[O any] interface {
	*O
	Common() *bench.Options
}

// measurement completes a command, and returns the options for its flags. common are those of all measurements.
func measurement[O any, P embedding[O], R bench.Report](
	common *bench.Options, run func(context.Context, O) (R, error), c *kit.Command,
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
		r, rows, err := bench.Measure(ctx, run, *options)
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
