package count

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/billing/count/cadence"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// This file takes the steps that the planner asks for, and tells it their results. Package cadence has the rules.

// plan returns the planner, with the counter's settings.
func (c *Counter) plan() *cadence.Planner {
	c.planner.Interval = cmp.Or(c.Interval, time.Second)
	c.planner.Sparing = c.Sparing
	return &c.planner
}

func (c *Counter) position() uint64 {
	if c.Position == nil {
		return 0
	}
	return c.Position()
}

// awaitTick waits until it is time to look for work. It makes the extra passes meanwhile, and returns false if ctx has
// ended.
func (c *Counter) awaitTick(ctx context.Context) bool {
	for ctx.Err() == nil {
		var streamed <-chan struct{}
		if c.plan().Listens() {
			streamed = c.Streamed
		}
		next, looks := c.plan().NextLook(time.Now())
		if !looks {
			next = c.plan().NextTick()
		}
		select {
		case <-ctx.Done():
		case <-streamed:
			c.plan().Streamed()
		case <-c.summed:
			return true
		case <-time.After(time.Until(next)):
			if !looks {
				return true
			}
			c.look(ctx)
		case <-c.Moved:
			if c.plan().Polled(time.Now()) {
				return true
			}
		}
	}
	return false
}

// look makes an extra pass if there is usage.
func (c *Counter) look(ctx context.Context) {
	select {
	case <-c.Streamed: // this look sees those commits too
		c.plan().Streamed()
	default:
	}
	position := c.position()
	began := time.Now()
	found, err := lookForUsage(ctx, c.DB, c.plan().QuietSince())
	if err != nil && ctx.Err() == nil {
		c.log().Debug("usage waits for the next interval", "error", err)
	}
	found.Position = position
	found.Began = began
	found.Ended = time.Now()
	step := c.plan().Looked(found)
	if step == cadence.Pass && found.RestLeft <= 0 {
		step = c.runPass(ctx, position, found.Sources)
	}
	if step == cadence.Pass {
		c.count(ctx, position)
	}
}

// tick cuts if there may be something to do, and it can't wait.
func (c *Counter) tick(ctx context.Context) {
	position := c.position()
	step := c.plan().Tick(time.Now(), position)
	if step == cadence.Glance {
		step = c.glance(ctx, position)
	}
	if c.plan().Idle() {
		c.change(func(s *Status) { s.CountedAt = time.Now() })
	}
	if step == cadence.Probe {
		step = c.probe(ctx)
	}
	if step == cadence.CountArrivals {
		step = c.countArrivals(ctx)
	}
	if step == cadence.Pass {
		c.count(ctx, position)
	}
	c.change(func(s *Status) { s.SlowedBy = c.plan().SlowedBy() })
	if c.asking {
		c.extend(ctx)
	}
}

// glance asks whether a cut would find anything. If not, it does the chores that come with a cut.
func (c *Counter) glance(ctx context.Context, position uint64) cadence.Step {
	began := time.Now()
	seen, known := c.plan().KnownSight(began, position)
	if db, ok := c.DB.(store.Queryer); ok && !known {
		seen = glance(ctx, db, c.plan().QuietSince())
	}
	if seen.Quiet {
		committed := !c.plan().OnlyTimePassed(position) && seen.Commits != c.commits
		if committed && c.Prepare != nil && c.Label == "" {
			c.Prepare(ctx)
		}
		c.commits = seen.Commits
		wait.Wake(c.cuts)
		c.surveyIfDue(ctx)
	}
	return c.plan().Glanced(began, position, seen)
}

// probe looks for an old snapshot, and logs when one begins or ends.
func (c *Counter) probe(ctx context.Context) cadence.Step {
	found, err := c.prober.probe(ctx, c.DB, c.plan().Mark())
	if err != nil {
		return c.probeFailed(ctx, err)
	}
	was := c.plan().SlowedBy()
	step := c.plan().Probed(found)
	switch holder := c.plan().SlowedBy(); holder {
	case was:
	case "":
		c.log().Info("usage is aggregated at its usual interval again")
	default:
		c.log().Info("usage is aggregated less often while an old snapshot is open", "held_by", holder,
			"hint", "until that transaction ends, messages of thresholds are up to a minute late, and so is the usage "+
				"of meters whose setting every is under a minute")
	}
	return step
}

func (c *Counter) countArrivals(ctx context.Context) cadence.Step {
	var arrived cadence.Arrivals
	err := store.Reading(ctx, c.DB, func(tx pgx.Tx) (err error) {
		arrived, err = c.prober.arrivals(ctx, tx)
		return err
	})
	if err != nil {
		return c.probeFailed(ctx, err)
	}
	return c.plan().Arrived(arrived)
}

func (c *Counter) probeFailed(ctx context.Context, err error) cadence.Step {
	if ctx.Err() == nil {
		c.log().Debug("the check for old snapshots failed, so the aggregation pass runs as usual", "error", err)
	}
	return c.plan().ProbeFailed()
}

// count cuts until nothing is left.
func (c *Counter) count(ctx context.Context, position uint64) {
	if c.compared.IsZero() { // Prepare can take long, and missing meters would be a problem meanwhile
		_ = c.compare(ctx) // the cut tries again, and reports the error
	}
	for step := cadence.Pass; step == cadence.Pass; {
		var sources []string
		if c.plan().SharesRests() {
			sources = c.awaitRest(ctx)
		}
		step = c.runPass(ctx, position, sources)
	}
}

// runPass cuts each source once. If sources is nil, it reads them.
func (c *Counter) runPass(ctx context.Context, position uint64, sources []string) cadence.Step {
	rested := time.Now()
	if c.Prepare != nil {
		c.Prepare(ctx)
	}
	began := time.Now()
	var wire store.Wire
	c.notePass(began)
	done, err := c.cut(ctx, sources, &wire)
	c.notePass(time.Time{})
	if ctx.Err() != nil {
		return cadence.Wait
	}
	result := cadence.Result{
		Position:    position,
		Began:       began,
		Ended:       time.Now(),
		WroteAt:     c.rounds().WroteAt(),
		Preparing:   began.Sub(rested),
		Wire:        wire.Total(),
		RoundTrip:   wire.RoundTrip(),
		Items:       done.Items,
		Rows:        done.Rows,
		DueAt:       done.Next,
		Running:     done.Running,
		EarlyMeters: c.rounds().EarlyMeters(),
		More:        done.More,
		Unfinished:  err != nil || done.Large,
		Busy:        errors.Is(err, store.ErrBusy),
	}
	result.GaveWay = result.Busy && c.rivalled(began)
	if result.GaveWay {
		c.add(done, time.Since(began))
		c.startSum(ctx)
		c.waited(ctx, err, time.Since(began))
	} else {
		c.afterPass(ctx, done, err, began)
	}
	return c.plan().Passed(result)
}

// cut cuts each source, and configures the meters before it does so for the first time.
func (c *Counter) cut(ctx context.Context, sources []string, wire *store.Wire) (pass.Cut, error) {
	this := pass.Round{
		Began:     time.Now(),
		CountedAt: c.Status().CountedAt,
		Withholds: c.Prepared != nil && !c.Prepared(),
		Sources:   sources,
		Wire:      wire,
	}
	if c.compared.IsZero() {
		if err := c.compare(ctx); err != nil {
			return pass.Cut{}, err
		}
	}
	return c.rounds().Cut(ctx, this)
}

// afterPass records how a pass went, and does the chores that follow it.
func (c *Counter) afterPass(ctx context.Context, done pass.Cut, err error, began time.Time) {
	c.rival = time.Time{}
	c.timeouts = 0
	c.note(done, store.Blame(ctx, c.DB, err, store.CutTables...), time.Since(began))
	if done.Rows > 0 || err == nil && c.extended.IsZero() {
		c.extend(ctx)
	}
	c.startSum(ctx)
	if done.Rows > 0 || err == nil {
		wait.Wake(c.cuts)
	}
	if !done.More {
		c.surveyIfDue(ctx)
	}
}

// restAndSourcesSQL is how much of the latest pass's rest is left, and the sources for the next one.
const restAndSourcesSQL = `(SELECT coalesce(max(rests_until) - clock_timestamp(), '0') FROM weir.cursors), ARRAY(` + store.SourcesSQL + `)`

// awaitRest waits until the rest after the latest pass is over, whichever relay has made it. If it needn't wait, it
// returns the sources.
func (c *Counter) awaitRest(ctx context.Context) (sources []string) {
	var left time.Duration
	err := store.Querying(ctx, c.DB, func(db store.Queryer) error {
		return fetch.Rows(ctx, db, "read weir.cursors", `SELECT `+restAndSourcesSQL).One(&left, &sources)
	})
	if err != nil { // the cut fails too, and reports it
		return nil
	}
	if left > 0 {
		_ = wait.For(ctx, cadence.Rest(left)) // the cut notices that ctx has ended
		return nil
	}
	return sources
}
