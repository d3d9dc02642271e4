package bench

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/measure"
	"github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/internal/trial/script"
)

// CompanyOptions are the options of MeasureCompany.
type CompanyOptions struct {
	measure.Options
	Customers []int // who pay, in each run
	BusyOneIn int   // one of so many uses each meter every five minutes, and the others once a week
	Quick     bool  // without the idle minute, and with an hour's usage in one piece
	Renewal   bool  // only two starts, the first with a sweep, and the renewal
	// Young implies Renewal. The company is in its first month, and has a week of items and hardly any free accounts.
	Young bool
}

// MeasureCompany runs a relay with the settings of weir init through the end of a month, once for each size.
func MeasureCompany(ctx context.Context, o CompanyOptions) (*Company, error) {
	if o.URL != "" || o.Prefill > 0 {
		return nil, errors.New("company sets the clock of a private cluster, and fills it: leave out the database and --prefill")
	}
	for _, n := range o.Customers {
		if least := max(100, o.BusyOneIn); n < least {
			return nil, fmt.Errorf("%d customers are too few: take %d or more", n, least)
		}
	}
	report := &Company{RenewalOnly: o.Renewal || o.Young}
	for _, n := range o.Customers {
		c, err := openCompany(ctx, o.Options, n)
		if err != nil {
			return nil, err
		}
		c.busy = n / o.BusyOneIn
		c.young = o.Young
		size := &CompanySize{Customers: n}
		if err = c.live(ctx, size, o.Quick || report.RenewalOnly, report.RenewalOnly); err != nil {
			err = fmt.Errorf("%w\nThe server's log ends:\n%s", err, c.Cluster.LogTail())
		}
		if err := errors.Join(err, c.cleanup.Close()); err != nil {
			return nil, fmt.Errorf("%d customers: %w", n, err)
		}
		report.Sizes = append(report.Sizes, size)
	}
	return report, nil
}

// wholeCopySQL makes the hourly comparison of all accounts due, which goes by the relay's own clock.
const wholeCopySQL = `UPDATE weir.audits SET result = result::jsonb - 'whole' WHERE kind = 'customers/digests'`

// live takes the company through its phases.
func (c *business) live(ctx context.Context, s *CompanySize, quick, renewalOnly bool) error {
	// A phase is a relay's life, from some time after an hour of usage until it has nothing to do.
	phase := func(name string, hour time.Time, after time.Duration, do func(context.Context, *Phase) error) func() error {
		return func() error {
			p := &Phase{Name: name, used: hour.Add(-time.Hour), stride: time.Hour}
			if !quick && (name == secondPhase || name == hourPhase) {
				p.stride = 5 * time.Minute
			}
			s.Phases = append(s.Phases, p)
			if err := c.runPhase(ctx, p, hour, after, do); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			c.Step(p.String())
			return nil
		}
	}
	probed := func(ctx context.Context, p *Phase) error {
		return c.probe(ctx, p, func() error { return c.finish(ctx, p) })
	}
	late := func(ctx context.Context, p *Phase) error {
		return errors.Join(c.finish(ctx, p), c.exec(ctx, lateSQL), c.finish(ctx, p))
	}
	setup := []func() error{
		func() error { return c.initialize(ctx) },
		func() error { return c.jump(ctx, historyEnd) },
		func() error {
			c.Step(fmt.Sprintf("adding the history of %d customers", c.payers))
			return c.addPast(ctx, s)
		},
	}
	// Each phase begins later in its hour than the one before, so that the hourly turns are due.
	before := []func() error{
		phase(killedPhase, historyEnd.Add(time.Hour), 10*time.Minute, c.finishDespiteKills),
		func() error { return c.Pool.QueryRow(ctx, equalSQL).Scan(&s.ComparedDespiteKills) },
		func() error { return c.status(ctx, &s.StatusPages[0]) },
		func() error {
			return errors.Join(c.exec(ctx, yearSQL), c.exec(ctx, `VACUUM (ANALYZE) weir.invoice_lines`))
		},
		phase(secondPhase, historyEnd.Add(8*time.Hour), 10*time.Minute, c.finish),
		func() error { return c.status(ctx, &s.StatusPages[1]) },
		func() error { return c.exec(ctx, wholeCopySQL) },
		phase(hourPhase, historyEnd.Add(9*time.Hour), 25*time.Minute, c.finish),
		func() error { return c.rest(ctx, s, quick) },
		phase(sweepPhase, renewal.Add(-2*time.Hour), 10*time.Minute, c.finish),
	}
	renewing := []func() error{
		phase(draftsPhase, renewal, 10*time.Minute, probed),
		phase(renewalPhase, renewal.Add(time.Hour), 25*time.Minute, probed),
	}
	after := []func() error{
		phase("the hour after", renewal.Add(3*time.Hour), 10*time.Minute, late),
		phase("carrying late usage", renewal.Add(4*time.Hour), 25*time.Minute, c.finish),
		phase("the hour after the carries", renewal.Add(5*time.Hour), 40*time.Minute, c.finish),
		phase("the sweep after the carries", renewal.Add(23*time.Hour), 10*time.Minute, c.finish),
		func() error { return c.conclude(ctx, s) },
	}
	if renewalOnly {
		before = []func() error{
			phase("the first start", renewal.Add(-4*time.Hour), 10*time.Minute, c.finish),
			phase(secondPhase, renewal.Add(-2*time.Hour), 10*time.Minute, c.finish), // rounds look at each item twice
		}
		after = []func() error{func() error { return c.readOutcome(ctx, s) }}
	}
	return script.InTurn(slices.Concat(setup, before, renewing, after)...)
}

func (c *business) runPhase(ctx context.Context, p *Phase, hour time.Time, after time.Duration,
	do func(context.Context, *Phase) error) error {
	p.began = hour.Add(after)
	if p.began.Before(c.clock.Now()) {
		return errors.New("the phase before it has taken too long: take fewer customers, or a faster machine")
	}
	err := errors.Join(c.jump(ctx, p.began), c.use(ctx, p),
		c.exec(ctx, `UPDATE weir.audits SET next_at = now() WHERE kind = 'usage'`), // it rests for as long as its cost says
		c.stripe.Call(http.MethodGet, "/v1/invoices", nil, &struct{}{}))            // the sandbox catches up
	if err != nil {
		return err
	}
	return c.account(ctx, p, func() error {
		if err := c.startRelay(); err != nil {
			return err
		}
		return errors.Join(do(ctx, p), c.noteRelay(p), c.relay.Stop())
	})
}

// use makes the phase's next requests. Each call leads to one item for each series.
func (c *business) use(ctx context.Context, p *Phase) error {
	p.used = p.used.Add(p.stride)
	return c.exec(ctx, requestsSQL, p.used.Add(-p.stride), p.used)
}

func (c *business) startRelay() error {
	o := c.Weir()
	o.Listen = c.listen
	relay, err := process.Start(o)
	if err == nil {
		c.relay = relay
	}
	return err
}

// noteRelay adds what the relay's process has used.
func (c *business) noteRelay(p *Phase) error {
	cost, err := c.relay.Cost()
	p.RelayCPU += cost.CPU.Seconds()
	p.MaxRSS = max(p.MaxRSS, cost.MaxRSS)
	return err
}

// undoneSQL returns what a relay that began at $1 hasn't done yet with the usage up to $2, and why it couldn't compare
// invoices.
const undoneSQL = `
SELECT CASE WHEN NOT EXISTS (SELECT FROM weir.windows
                              WHERE (source, tenant_key, meter) = ('usage', '1', 'images') AND next_at IS NULL
                                AND from_at >= $2::timestamptz - interval '1 hour' AND last_at > $2 - interval '5 minutes')
                 OR (SELECT min(next_at) FROM weir.windows) <= now() THEN 'counting'
            WHEN NOT EXISTS (SELECT FROM weir.reconcilers WHERE invoices_at >= $1) THEN 'invoices'
            WHEN NOT EXISTS (SELECT FROM weir.audits WHERE kind LIKE 'periods/%' AND at >= $1) THEN 'periods'
            WHEN NOT EXISTS (SELECT FROM weir.audits WHERE kind = 'usage' AND at >= $1) THEN 'the audit of usage'
            WHEN (SELECT min(prove_at) FROM weir.invoice_lines WHERE NOT unsettled)
                 < (SELECT max(invoices_at) FROM weir.reconcilers) THEN 'confirming'
            WHEN EXISTS (SELECT FROM weir.deliveries WHERE open) THEN 'sending'
            ELSE '' END,
       (SELECT coalesce(max(invoices_problem), '') FROM weir.reconcilers)`

// skipGraceSQL makes the hour's windows due, which would wait two minutes since their rows came late. A free account's
// request wakes the relay.
const skipGraceSQL = `
WITH due AS (
    UPDATE weir.windows SET next_at = now()
     WHERE ctid = ANY (ARRAY(SELECT ctid FROM weir.windows
                              WHERE next_at > now() AND to_at <= $1 AND held IS NULL FOR UPDATE SKIP LOCKED))
 RETURNING 1
)
INSERT INTO public.requests (account_id, input_tokens, output_tokens, images) SELECT {accounts}, 1, 1, 1 FROM due LIMIT 1`

// done reports whether each timer that was due at the start of a phase has fired.
func (c *business) done(ctx context.Context, p *Phase) (bool, error) {
	var undone, problem string
	err := errors.Join(c.relay.Ended(), c.exec(ctx, skipGraceSQL, p.began),
		c.Pool.QueryRow(ctx, undoneSQL, p.began, p.used).Scan(&undone, &problem))
	if err != nil {
		return false, err
	}
	if problem != "" {
		return false, errors.New("invoices aren't compared: " + problem)
	}
	if undone != "counting" && p.used.Minute() > 0 {
		return false, c.use(ctx, p)
	}
	for _, job := range []string{"sums/stripe", "retention/items", "payers"} {
		if undone != "" {
			break
		}
		if ran, err := c.relay.Metric(ctx, "weir_job_seconds_total", job); err != nil || ran == 0 {
			undone = job
		}
	}
	if undone == "" {
		return true, nil
	}
	patience := 5*time.Minute + time.Duration(c.payers)*time.Second/2
	if c.clock.Now().Sub(p.began) > patience || p.Kills > mostKills {
		return false, fmt.Errorf("the relay is still busy with %s", undone)
	}
	return false, nil
}

func (c *business) finish(ctx context.Context, p *Phase) error {
	return wait.Until(ctx, 500*time.Millisecond, func() (bool, error) { return c.done(ctx, p) })
}

const (
	killEvery = 2 * time.Minute
	mostKills = 30
)

// endTurnsSQL saves the next relay the wait for the turns of one that was killed.
const endTurnsSQL = `
WITH lanes AS (UPDATE weir.reconcilers SET invoices_next_at = now(), next_pass_at = now())
UPDATE weir.audits SET next_at = now() WHERE kind = 'usage' OR kind LIKE 'periods/%'`

const equalSQL = `SELECT count(*) FROM weir.invoice_lines WHERE status = 'equal'`

// finishDespiteKills kills the relay once it has stored a line, and then every two minutes until a round has ended.
func (c *business) finishDespiteKills(ctx context.Context, p *Phase) error {
	started := time.Now()
	return wait.Until(ctx, 200*time.Millisecond, func() (bool, error) {
		var stored, compared bool
		err := c.Pool.QueryRow(ctx, `
SELECT EXISTS (SELECT FROM weir.invoice_lines), EXISTS (SELECT FROM weir.reconcilers WHERE invoices_at IS NOT NULL)`).
			Scan(&stored, &compared)
		if err != nil {
			return false, err
		}
		if first := stored && p.Kills == 0; !first && (compared || time.Since(started) < killEvery) {
			return c.done(ctx, p)
		}
		p.Kills++
		err = errors.Join(c.noteRelay(p), c.relay.Kill(), c.exec(ctx, endTurnsSQL), c.startRelay())
		started = time.Now()
		return false, err
	})
}

const probeSQL = `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
SELECT n, gen_random_uuid(), 'live', '1',
       jsonb_build_object('customer', 'cus_' || n, 'meter', 'images', 'value', '1', 'timestamp', date_trunc('second', now()))
  FROM (SELECT {payers} - $1::int % 19 AS n) quiet
RETURNING 'weir_' || encode(identity, 'hex')`

// probe enqueues five items a second while do runs, and notes the time from each INSERT to its request.
func (c *business) probe(ctx context.Context, p *Phase, do func() error) error {
	if err := c.relay.AwaitStreaming(ctx); err != nil {
		return err
	}
	sql := c.sized(probeSQL)
	enqueued := map[string]time.Time{}
	stop := script.Repeat(ctx, 0, 200*time.Millisecond, func() error {
		var identifier string
		began := time.Now()
		err := c.Pool.QueryRow(ctx, sql, len(enqueued)).Scan(&identifier)
		enqueued[identifier] = began
		return err
	})
	if err := errors.Join(do(), stop()); err != nil {
		return err
	}
	if err := c.finish(ctx, p); err != nil {
		return err
	}
	var h measure.Histogram
	for identifier, began := range enqueued {
		entry, _ := c.stripe.Entry(identifier)
		if entry.Billed != 1 {
			return fmt.Errorf("item %s was billed %d times", identifier, entry.Billed)
		}
		h.Add(entry.FirstReceived.Sub(began))
	}
	p.Latency = h.Summary()
	return nil
}

// rest measures the remainder of the ordinary hour: the latency of items, and then a minute in which nothing happens.
func (c *business) rest(ctx context.Context, s *CompanySize, quick bool) (err error) {
	if err := c.startRelay(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.relay.Stop()) }()
	if quick {
		return c.probe(ctx, s.phase(hourPhase), func() error { return wait.For(ctx, 2*time.Second) })
	}
	err = c.probe(ctx, s.phase(hourPhase), func() error { return wait.For(ctx, 30*time.Second) })
	if err := errors.Join(err, wait.For(ctx, 10*time.Second)); err != nil {
		return err
	}
	c.Step(fmt.Sprintf("the rest of the hour: p50 %.1f ms", s.phase(hourPhase).Latency.P50))
	p := &Phase{Name: idlePhase}
	s.Phases = append(s.Phases, p)
	before, err := c.relay.Cost()
	p.RelayCPU = -before.CPU.Seconds()
	err = errors.Join(err, c.account(ctx, p, func() error { return wait.For(ctx, time.Minute) }), c.noteRelay(p))
	c.Step(p.String())
	return err
}

// status counts the pages of weir status.
func (c *business) status(ctx context.Context, pages *int64) error {
	var p Phase
	err := c.account(ctx, &p, func() error {
		_, err := c.Weir().Run(ctx, "status")
		if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() > 2 { // it has found that no relay runs
			return nil
		}
		return err
	})
	*pages = p.total().Pages
	return err
}

const outcomeSQL = `
SELECT count(*) FILTER (WHERE status = 'equal' OR lacks = carried AND carries = 1), count(*) FILTER (WHERE carries > 0),
       (SELECT count(*) FROM weir.items WHERE accepted_at < {renewal} AND state = 'accepted'),
       (SELECT count(*) FROM weir.drifts)
  FROM weir.invoice_lines
 WHERE period_end = {renewal}`

func (c *business) readOutcome(ctx context.Context, s *CompanySize) error {
	return c.Pool.QueryRow(ctx, c.sized(outcomeSQL)).Scan(&s.Settled, &s.Carried, &s.Unconfirmed, &s.Drifts)
}

// conclude reads how the month has ended, and measures what needs no relay.
func (c *business) conclude(ctx context.Context, s *CompanySize) error {
	const soFar = `SELECT * FROM weir.usage_so_far('1', 'images')`
	var errs [5]error
	errs[0] = c.readOutcome(ctx, s)
	s.PlainScan, errs[1] = c.statementCPU(ctx, `SELECT count(stripe_customer_id) FROM public.accounts`)
	s.SoFar[0], errs[2] = c.statementCPU(ctx, soFar)
	errs[3] = c.exec(ctx, `INSERT INTO weir.usage (tenant_key, meter) SELECT 2 + n % 1000, 'images' FROM generate_series(1, 100000) n`)
	s.SoFar[1], errs[4] = c.statementCPU(ctx, soFar)
	const young, year = 3 * 24, 365 * 24 // hours
	series := 12*(young*s.Bytes.Item+(year-young)*s.PackedItem) + year*s.Bytes.Window
	s.YearsDisk = 1000 * float64(len(companyMeters)) * series
	return errors.Join(errs[:]...)
}
