package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/lab/torture/stage"
	"github.com/weir-relay/weir/internal/trial/measure"
	"github.com/weir-relay/weir/internal/trial/proxy"
)

// IdleOptions set how long each case is watched, and how the relays differ from the guide's.
type IdleOptions struct {
	measure.Options
	Duration time.Duration
	// Pooler puts a PgBouncer in transaction mode before the server. All figures are still what reaches the server.
	Pooler bool
	// OutboxTable gives the relays an outbox table of the application to watch, which stays empty.
	OutboxTable bool
}

// Idle is what the guide's two relays cost while they have nothing to do.
type Idle struct {
	measure.Paced
	Seconds float64 `json:"seconds"`
	// Cases are: nothing happens, the application writes to other tables, and the relays have no stream.
	Cases []IdleCase `json:"cases"`
	// Latency is from an item's commit to its request, while the followed table gets rows. LoadErrors are the ERRORs in
	// the server's log meanwhile.
	Latency    measure.Distribution `json:"latency"`
	LoadErrors int                  `json:"errors_under_load"`

	// The remaining fields are of the first case.
	Checkpoint float64         `json:"checkpoint_per_minute"` // the checkpoint's own statements
	Status     float64         `json:"status_per_minute"`     // checks of the slot, the oldest open item and the items that need attention
	Other      float64         `json:"other_per_minute"`
	Others     []string        `json:"others"` // the texts of the latter
	Goal       float64         `json:"goal"`   // of all statements a minute
	Met        bool            `json:"met"`    // that goal and all others
	Expense    measure.Expense `json:"expense"`
}

// IdleCase is the cost of both relays together.
type IdleCase struct {
	Name        string          `json:"name"`
	Statements  float64         `json:"statements_per_second"` // with each BEGIN and SET
	Sent        float64         `json:"gb_a_month_to_postgres"`
	Received    float64         `json:"gb_a_month_from_postgres"`
	Connections int             `json:"connections"` // the most at a time
	Errors      int             `json:"errors"`      // in the server's log
	Expense     measure.Expense `json:"expense"`

	texts []string
}

// These are the goals while nothing happens.
const (
	idleStatements  = 5
	idleGigabytes   = 2
	idleConnections = 6
)

// These are commits a second.
const (
	applicationRate = 10
	pairItemRate    = 200
)

const (
	newVisitSQL = `INSERT INTO public.visits DEFAULT VALUES`
	newUsageSQL = `INSERT INTO public.calls (account_id, tokens) VALUES (1 + floor(random() * 1000), 5)`

	// flushAllSQL has usage sent at once. Otherwise relays would send it five minutes later, and not be idle then.
	flushAllSQL = `INSERT INTO weir.flushes (tenant_key) SELECT DISTINCT tenant_key FROM weir.usage`
)

// ErrPrivateOnly is returned if a measurement needs the server's own log. Test with errors.Is.
var ErrPrivateOnly = errors.New("idle reads the server's own log, so it needs a private cluster: leave out the database")

// MeasureIdle counts the statements of two idle relays by the server's log, and their traffic by a proxy.
func MeasureIdle(ctx context.Context, o IdleOptions) (_ *Idle, err error) {
	if o.URL != "" {
		return nil, ErrPrivateOnly
	}
	if o.Duration <= 0 {
		return nil, errors.New("the duration must be above zero")
	}
	o.Default(map[string]string{"log_line_prefix": "%a|"})
	r, err := setUp(ctx, o.Options)
	if err != nil {
		return nil, err
	}
	p := &pair{rig: r, pooled: o.Pooler, outboxTable: o.OutboxTable}
	defer func() { err = errors.Join(err, p.running.Close(), r.Close()) }()
	if err := p.install(ctx); err != nil {
		return nil, err
	}
	report := &Idle{Seconds: o.Duration.Seconds(), Others: []string{}, Goal: 60 * idleStatements}
	if report.Cases, err = p.watchCases(ctx, o.Duration); err != nil {
		return nil, err
	}
	if err := p.timeItems(ctx, min(o.Duration, 20*time.Second), report); err != nil {
		return nil, err
	}
	report.judge()
	return report, nil
}

// watchCases returns Idle.Cases. New relays first run for as long as a case lasts, so that their start doesn't count.
func (p *pair) watchCases(ctx context.Context, lasts time.Duration) (all []IdleCase, _ error) {
	if err := stage.Execute(ctx, p.URL, newUsageSQL, flushAllSQL, `ALTER ROLE ALL SET log_statement = 'all'`); err != nil {
		return nil, err
	}
	for _, c := range []struct {
		name    string
		restart bool
		streams bool
		writes  string
	}{
		{name: "nothing happens", restart: true, streams: true},
		{name: "other tables are written", writes: newVisitSQL},
		{name: "without the stream", restart: true},
	} {
		p.Step(c.name)
		if c.restart {
			if err := p.restart(ctx, p.traffic.Address(), c.streams); err != nil {
				return nil, err
			}
			if err := wait.For(ctx, lasts); err != nil {
				return nil, err
			}
		}
		var application errgroup.Group
		if c.writes != "" {
			application.Go(func() error { return p.write(ctx, c.writes, lasts) })
		}
		found, err := p.watch(ctx, lasts)
		if err := errors.Join(err, application.Wait()); err != nil {
			return nil, err
		}
		found.Name = c.name
		all = append(all, found)
	}
	return all, stage.Execute(ctx, p.URL, `ALTER ROLE ALL RESET log_statement`)
}

// write repeats a statement of the application.
func (p *pair) write(ctx context.Context, sql string, lasts time.Duration) error {
	commit := func(ctx context.Context, _, _ int64, _ time.Time) error {
		_, err := p.Pool.Exec(ctx, sql)
		return err
	}
	_, err := measure.Pace(ctx, applicationRate, int(applicationRate*lasts.Seconds()), 1, commit)
	return err
}

// watch returns what the relays cost from now on.
func (p *pair) watch(ctx context.Context, lasts time.Duration) (c IdleCase, err error) {
	before, err := p.cost()
	if err != nil {
		return c, err
	}
	spent := measure.Tab{Rig: p.Rig}
	if err := spent.On(ctx); err != nil {
		return c, err
	}
	log, err := openLog(p.Cluster.Log())
	if err != nil {
		return c, err
	}
	defer log.close()
	sent := p.traffic.Passed(proxy.ToServer)
	received := p.traffic.Passed(proxy.ToClient)

	began := time.Now()
	err = wait.Until(ctx, 100*time.Millisecond, func() (bool, error) {
		c.Connections = max(c.Connections, p.traffic.Connections())
		return time.Since(began) >= lasts, nil
	})
	if err != nil {
		return c, err
	}

	months := lasts.Hours() / (30 * 24)
	c.Sent = float64(p.traffic.Passed(proxy.ToServer)-sent) / 1e9 / months
	c.Received = float64(p.traffic.Passed(proxy.ToClient)-received) / 1e9 / months
	if c.texts, err = log.statements(); err != nil {
		return c, err
	}
	for _, text := range c.texts {
		c.Statements += float64(statementsIn(text)) / lasts.Seconds()
	}
	c.Errors = log.errors
	after, err := p.cost()
	if err != nil {
		return c, err
	}
	spent.Relayed(before, after)
	err = spent.Off(ctx, 0)
	c.Expense = spent.Expense()
	return c, err
}

// timeItems commits items while the followed table gets rows. The relays have no proxy, and no rate limit.
func (p *pair) timeItems(ctx context.Context, lasts time.Duration, into *Idle) error {
	p.Step("items beside new usage")
	if err := p.restart(ctx, p.host(), true, "lanes.stripe.stripe.rate=-1"); err != nil {
		return err
	}
	send := func(name string, items int) error {
		if _, err := p.produce(ctx, "stripe", name, pairItemRate, items); err != nil {
			return err
		}
		return p.relays[0].AwaitTrue(ctx, p.Pool, measure.SettledSQL, "stripe")
	}
	if err := send("warm", warmUp); err != nil {
		return err
	}
	log, err := openLog(p.Cluster.Log())
	if err != nil {
		return err
	}
	defer log.close()
	var both errgroup.Group
	both.Go(func() error { return p.write(ctx, newUsageSQL, lasts) })
	both.Go(func() error { return send("timed", int(pairItemRate*lasts.Seconds())) })
	if err := both.Wait(); err != nil {
		return err
	}
	arrived, err := p.Arrivals(ctx, p.stripe, "timed")
	if err != nil {
		return err
	}
	var times measure.Histogram
	for _, a := range arrived {
		if a.Billed == 0 {
			return errors.New("an item never arrived")
		}
		times.Add(a.Arrived)
	}
	into.Latency = times.Summary()
	_, err = log.statements()
	into.LoadErrors = log.errors
	return err
}

// judge fills in the fields of the first case.
func (i *Idle) judge() {
	quiet := i.Cases[0]
	each := 60 / i.Seconds
	for _, text := range quiet.texts {
		switch purposeOf(text) {
		case forCheckpoint:
			i.Checkpoint += each
		case forStatus:
			i.Status += each
		default:
			i.Other += each
			if !slices.Contains(i.Others, text) {
				i.Others = append(i.Others, text)
			}
		}
	}
	i.Expense = quiet.Expense
	i.Met = quiet.Statements <= idleStatements && max(quiet.Sent, quiet.Received) <= idleGigabytes &&
		quiet.Connections <= idleConnections && quiet.Errors+i.LoadErrors == 0
}

// Rows returns the report as a table. Its goals are for the first case.
func (i *Idle) Rows() [][]string {
	t := sideBySide[IdleCase]{cases: i.Cases, judged: i.Cases[0]}
	t.add(fmt.Sprintf("two idle relays, for %.0f s", i.Seconds), func(c IdleCase) string { return c.Name }, "while nothing happens")
	t.atMost(idleStatements, "statements a second", "%.1f", func(c IdleCase) float64 { return c.Statements })
	t.atMost(idleGigabytes, "GB a month to Postgres", "%.2f", func(c IdleCase) float64 { return c.Sent })
	t.atMost(idleGigabytes, "GB a month from Postgres", "%.2f", func(c IdleCase) float64 { return c.Received })
	t.atMost(idleConnections, "connections", "%.0f", func(c IdleCase) float64 { return float64(c.Connections) })
	t.atMost(0, "ERRORs in Postgres's log", "%.0f", func(c IdleCase) float64 { return float64(c.Errors) })
	t.figure("CPU of Postgres, with the application's", "%.2f s", func(c IdleCase) float64 { return c.Expense.PostgresCPU })
	t.figure("CPU of the relays", "%.2f s", func(c IdleCase) float64 { return c.Expense.RelayCPU })
	t.figure("memory of a relay", "%.0f MiB", func(c IdleCase) float64 { return float64(c.Expense.MaxRSS) / (1 << 20) })
	return append(t.rows, []string{
		fmt.Sprintf("%d items/s beside new usage", pairItemRate),
		fmt.Sprintf("p50 %.2f ms", i.Latency.P50),
		fmt.Sprintf("p99 %.2f ms", i.Latency.P99),
		fmt.Sprintf("%d ERRORs", i.LoadErrors),
	})
}
