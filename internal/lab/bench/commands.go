package bench

import (
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/feature/trial"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/trial/measure"
)

// Command returns the command of the program in folder cmd.
func Command() *kit.Command {
	o := &measure.Options{}
	c := trial.Bench(o, latencyCommand(o), drainCommand(o), costCommand(o), poisonCommand(o), hotKeyCommand(o), idleCommand(o),
		usageCommand(o), enqueueCommand(o), databasesCommand(o), tablesCommand(o), companyCommand(o), agingCommand(o))
	c.StringVar(&o.Program, "program", "bin/weir", "weir's `executable`, which make build writes")
	return c
}

func latencyCommand(o *measure.Options) *kit.Command {
	c, l := trial.Measurement(o, MeasureLatency, &kit.Command{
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

func drainCommand(o *measure.Options) *kit.Command {
	c, d := trial.Measurement(o, MeasureDrain, &kit.Command{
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

func costCommand(o *measure.Options) *kit.Command {
	c, k := trial.Measurement(o, MeasureCost, &kit.Command{
		Use:   "cost",
		Short: "Measure the CPU time, system calls and WAL that one item costs",
		Long: `Measure what one item of a backlog costs the relay, the backends that serve it, the
walsender and the rest of Postgres, until the relay has read the item's changes from the WAL.

With --baseline, compare with an earlier report. Times depend on the machine, so --check only
compares the counts: WAL and pages.`,
	})
	c.IntVar(&k.Items, "items", 60_000, "number of `items` in each backlog")
	c.IntVar(&k.Rounds, "rounds", 3, "number of backlogs to drain")
	c.StringVar(&k.Baseline, "baseline", "", "`file` with the output of an earlier run with --json")
	c.BoolVar(&k.Check, "check", false, "fail if a count is over a quarter above the baseline")
	return c
}

func poisonCommand(o *measure.Options) *kit.Command {
	c, p := trial.Measurement(o, MeasurePoison, &kit.Command{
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

func hotKeyCommand(o *measure.Options) *kit.Command {
	c, h := trial.Measurement(o, MeasureHotKey, &kit.Command{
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

func idleCommand(o *measure.Options) *kit.Command {
	c, i := trial.Measurement(o, MeasureIdle, &kit.Command{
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

func usageCommand(o *measure.Options) *kit.Command {
	c, u := trial.Measurement(o, MeasureUsage, &kit.Command{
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
	c.StringSliceVar(&u.Parts, "only", nil, "measure only these `parts`: "+strings.Join(UsageParts(), ", "))
	return c
}

func enqueueCommand(o *measure.Options) *kit.Command {
	c, e := trial.Measurement(o, MeasureEnqueue, &kit.Command{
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

func databasesCommand(o *measure.Options) *kit.Command {
	c, d := trial.Measurement(o, MeasureDatabases, &kit.Command{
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

func tablesCommand(o *measure.Options) *kit.Command {
	c, t := trial.Measurement(o, MeasureTriggers, &kit.Command{
		Use:   "tables",
		Short: "Measure what writing a followed table costs against a bare table",
	})
	c.PositiveVar(&t.Statements, "items", 100, "number of one-row `statements` in each measurement")
	c.PositiveVar(&t.Bulk, "bulk", 3000, "number of `rows` in each bulk statement")
	c.PositiveVar(&t.Rounds, "rounds", 25, "number of rounds")
	return c
}

func companyCommand(o *measure.Options) *kit.Command {
	c, k := trial.Measurement(o, MeasureCompany, &kit.Command{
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

func agingCommand(o *measure.Options) *kit.Command {
	c, a := trial.Measurement(o, MeasureAging, &kit.Command{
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
