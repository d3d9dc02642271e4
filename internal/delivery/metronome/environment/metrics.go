package environment

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/delivery/metronome/api"
)

// catalog keeps the billable metrics, for the lane and its reconcilers.
type catalog struct {
	api     *api.Client
	uses    []Use
	reading chan struct{} // holds a token during a read, so that others wait for its result

	mu      sync.Mutex // guards the fields below
	metrics []api.Metric
	tried   time.Time
	failed  error // of the latest read
}

// How old the list may be.
const (
	fresh = time.Minute      // if it speaks against an item, or couldn't be read
	aged  = 15 * time.Minute // otherwise
)

// read lists the metrics, unless that was tried within most. It returns the error of the latest try. The old list stays if
// Metronome is in trouble, but not if the token may no longer read it.
func (c *catalog) read(ctx context.Context, most time.Duration) error {
	select {
	case c.reading <- struct{}{}:
		defer func() { <-c.reading }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	c.mu.Lock()
	age, failed := time.Since(c.tried), c.failed
	c.mu.Unlock()
	if age < most && (failed == nil || age < fresh) {
		return failed
	}
	metrics, err := c.api.Metrics(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.tried, c.failed = time.Now(), err; err == nil || api.Denied(err) {
		c.metrics = metrics
	}
	return err
}

func (c *catalog) list() []api.Metric {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.metrics
}

// fit returns what the metrics make of an event type. aggregations are those that suit it if no meter of raw usage sends it.
func (c *catalog) fit(event string, aggregations ...string) fit {
	var uses []Use
	for _, u := range c.uses {
		if u.Event == event {
			uses, aggregations = append(uses, u), []string{u.needs()}
		}
	}
	return fitOf(c.list(), event, uses, aggregations...)
}

// admit returns why Metronome would bill the windows of an event type wrongly or never, or nil. Without a list of the
// metrics, windows are sent: the token may be for ingesting only.
func (c *catalog) admit(ctx context.Context, event string) *payload.Problem {
	var f fit
	for _, most := range []time.Duration{aged, fresh} {
		unread := c.read(ctx, most) // then the old list, or none, decides
		if f = c.fit(event, "LATEST", "SUM"); !f.miscounted() && (unread != nil || !f.unmatched()) {
			return nil
		}
	}
	if !f.miscounted() {
		return payload.Problemf("meter_unknown",
			"no billable metric counts events of the type %s: correct the name, or create a metric with a price", event)
	}
	return payload.Problemf(WrongFormula, "%s: replace the metric, then requeue", f.miscounts())
}

// SendsUsage reports whether the lane has meters of raw usage, against which Inspect checks.
func (e *Environment) SendsUsage() bool { return len(e.catalog.uses) > 0 }

// Inspect reads the billable metrics, and returns their issues with the meters of raw usage.
func (e *Environment) Inspect(ctx context.Context) (issues []Issue, err error) {
	c := e.catalog
	if err := c.read(ctx, 0); err != nil {
		return nil, denied(err)
	}
	for i, u := range c.uses {
		first := slices.IndexFunc(c.uses, func(o Use) bool { return o.Event == u.Event })
		switch other := c.uses[first]; {
		case first == i:
			f := c.fit(u.Event)
			for _, issue := range f.issues() {
				issue.What = sanitize.Line("usage.meters." + u.Name + ": " + issue.What)
				issues = append(issues, issue)
			}
		case u.Aggregate == "last" || other.Aggregate == "last":
			issues = append(issues, Issue{exporter.Finding{
				Severity: exporter.Error, Fix: "give each of the two meters an event type of its own",
				What: fmt.Sprintf("usage.meters.%s and %s are both sent as %s, but a meter that bills its latest value can't "+
					"share an event type", other.Name, u.Name, u.Event),
			}, "meter_shared", u.Event})
		}
	}
	return issues, nil
}
