package doctor

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/server"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery"
)

// Providers asks the destination of each lane whether it would accept items: once, however many databases are examined.
type Providers struct {
	lanes     func() []provider
	forPerson atomic.Bool // a Doctor has found that it runs in an operator's or a reader's role
}

// provider is a lane's destination, and what it has said.
type provider struct {
	lane     string
	exporter exporter.Exporter  // nil if the lane's settings are wrong
	find     lanes.FindCustomer // nil unless the lane bills
	findings []Finding
	unread   *config.UnreadableSecretError // why it wasn't asked, or nil

	takesNothing bool         // the first finding says that it is down, or refuses the credentials
	unreachable  bool         // it is down
	joined       *atomic.Bool // a Doctor has added that finding to the one about the relays' pause
}

// findingsOf returns what is known of a lane's destination. A relay must be able to read its secrets; a person needn't.
func (p *Providers) findingsOf(l provider) []Finding {
	if l.takesNothing && l.joined.Load() {
		return l.findings[1:]
	}
	if l.unread == nil {
		return joinMeterFindings(l.findings)
	}
	check := "lane " + l.lane
	if p.forPerson.Load() {
		return []Finding{finding(check, Note, "to try it, "+l.unread.Fix(), "wasn't tried: %v", l.unread.Err)}
	}
	return []Finding{finding(check, Fail, l.unread.Fix(), "%v", l.unread.Err)}
}

// AskProviders returns Providers that ask when a Doctor first needs them. The caller closes them.
func AskProviders(ctx context.Context, c *config.Config, log *slog.Logger) *Providers {
	return &Providers{lanes: sync.OnceValue(func() (all []provider) {
		for name := range sorted.Map(c.Lanes) {
			all = append(all, ask(ctx, c, name, log))
		}
		return all
	})}
}

// Close closes the connections to the providers, and returns what went wrong in that.
func (p *Providers) Close() (found []Finding) {
	if p == nil {
		return nil
	}
	for _, l := range p.lanes() {
		if l.exporter == nil {
			continue
		}
		if err := exporter.Close(l.exporter); err != nil {
			found = append(found, finding("lane "+l.lane, Note, "", "its connections couldn't be closed cleanly: %v", err))
		}
	}
	return found
}

// askWithin limits each question to a destination.
const askWithin = 30 * time.Second

func ask(ctx context.Context, c *config.Config, lane string, log *slog.Logger) provider {
	check := "lane " + lane
	asking, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	opened, err := lanes.NewInspected(asking, c, lane, log)
	if unread, ok := errors.AsType[*config.UnreadableSecretError](err); ok {
		return provider{lane: lane, unread: unread}
	}
	if err != nil {
		const fix = "correct the lane's settings: weir config show says where each one comes from"
		return provider{lane: lane, findings: []Finding{finding(check, Fail, fix, "%v", errors.Unwrap(err))}}
	}
	e := opened.Exporter
	var found []Finding
	if e, ok := e.(exporter.Checked); ok {
		for _, p := range lanes.Check(asking, e, delivery.Setup.Named("lane")) {
			found = append(found, findingOf(check, p))
		}
	}
	l := provider{lane: lane, exporter: e, find: opened.FindCustomer, joined: new(atomic.Bool)}
	l.takesNothing, l.unreachable = takesNothing(ctx, e, found)
	if !l.takesNothing && (c.Confirms(lane) || c.Account(lane).Strict) {
		found = append(found, trySums(ctx, c, lane, log))
	}
	l.findings = found
	return l
}

// trySums checks whether the key of a lane may read its provider's sums. A key that may not is a warning, unless
// reconciling was asked for, or the lane is strict and the key may not read meters either.
func trySums(ctx context.Context, c *config.Config, lane string, log *slog.Logger) Finding {
	const check = "verification"
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	records, err := lanes.RecordsOf(c, lane, log)
	if err == nil {
		err = records.TrySummaries(ctx)
	}
	p := c.Billing(lane)
	switch {
	case err == nil:
		return finding(check, OK, "", "the API key of lane %s may read %s's sums", lane, p.Name)
	case !errors.Is(err, reconcile.ErrDenied):
		return finding(check, Note, "", "the provider's sums for lane %s couldn't be read: %v", lane, err)
	}
	f := finding(check, Warn, p.ReadRights, "weir can't verify that %s counts the usage of lane %s: %v", p.Name, lane, err)
	meters, ok := records.(reconcile.Pinger)
	if c.ReconcileRequired() || c.Account(lane).Strict && ok && meters.Ping(ctx) != nil {
		f.Level = Fail
	} else if c.Confirms(lane) {
		f.Fix += ", or set reconcile.enabled to false"
	}
	return f
}

// providers compares the providers with the database: their clocks, where its lanes have sent so far, and for whom.
func (d *Doctor) providers(ctx context.Context) {
	if d.roles.person {
		d.Providers.forPerson.Store(true)
	}
	for _, l := range d.Providers.lanes() {
		if c, ok := l.exporter.(exporter.Clocked); ok && d.ahead != nil {
			theirs, known := c.Ahead()
			wrong := &server.ClockError{Ahead: *d.ahead - theirs, Of: "the provider's"}
			for _, m := range d.Config.Usage.Meters {
				wrong.Peaks = wrong.Peaks || m.Lane == l.lane && (m.Aggregate == "max" || m.Aggregate == "unique")
			}
			if known && wrong.Matters() {
				d.add("clock", Fail, wrong.Fix(), "%v", wrong)
			}
		}
		d.dropStaleAccountFindings(l)
		if d.joinPause(ctx, l) {
			l.joined.Store(true)
		}
		if !d.Among {
			d.findings = append(d.findings, d.Providers.findingsOf(l)...)
		}
		if l.exporter != nil {
			d.destination(ctx, l)
			d.timeouts(ctx, l.lane, l.exporter.Limits())
		}
		if scoped, ok := l.exporter.(exporter.Scoped); ok && l.find != nil && !l.takesNothing {
			d.customers(ctx, l.lane, scoped.Scope().Mode, l.find)
		}
	}
}

// Common returns the findings that concern no database: those of the settings, and of the providers unless they are nil.
// Call it after Examine, which finds out whose role this is.
func Common(c *config.Config, p *Providers) (found []Finding) {
	for _, warning := range c.Warnings() {
		found = append(found, finding("config", Warn, "", "%s", warning))
	}
	if p != nil {
		for _, l := range p.lanes() {
			found = append(found, p.findingsOf(l)...)
		}
	}
	return found
}
