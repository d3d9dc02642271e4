package gaps

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/events"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/progress"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Surveyor reads the records of customers, and searches them for usage without a line. It notes in the progress whom
// later rounds must look at.
type Surveyor struct {
	*scope.Config
	*progress.Progress
	Budget        *feeds.Budget
	Now           time.Time                       // the database's
	Subscriptions map[string][]feeds.Subscription // by customer, of those that it is asked about
	Probes        *feeds.Budget                   // for leaveOutClocks; nil if the subscriptions that it has are complete

	whoPays  func() (Payers, error)
	relisted bool // see listMeters
}

// NewSurveyor returns one that knows no subscription yet. whoPays is a result of PayersOnce.
func NewSurveyor(c *scope.Config, p *progress.Progress, b *feeds.Budget, now time.Time, whoPays func() (Payers, error)) *Surveyor {
	return &Surveyor{
		Config: c, Progress: p, Budget: b, Now: now, whoPays: whoPays,
		Subscriptions: map[string][]feeds.Subscription{},
	}
}

// Ask reads a customer's subscriptions.
func (c *Surveyor) Ask(ctx context.Context, customer string) (err error) {
	c.Subscriptions[customer], err = c.Provider.Subscriptions(ctx, customer, c.Budget)
	return err
}

// Know takes the subscriptions of all customers.
func (c *Surveyor) Know(subscriptions []feeds.Subscription) {
	for i, s := range subscriptions {
		if others := c.Subscriptions[s.Customer]; others != nil {
			c.Subscriptions[s.Customer] = append(others, s)
		} else { // most customers have one, which needs no copy
			c.Subscriptions[s.Customer] = subscriptions[i : i+1 : i+1]
		}
	}
}

// records is what weir and the provider have about a few customers. The maps are by customer, unless they say otherwise.
type records struct {
	*progress.Progress
	now           time.Time
	meters        map[string]reconcile.Meter // by event name
	namesakes     provider.Namesakes
	stored        map[string][]*verdict.Result
	subscriptions map[string][]feeds.Subscription
	drafts        map[string][]settle.Draft
	terms         map[string][]settle.Term // by subscription
	ids           map[string]string        // by alias
	aliases       map[string][]string
}

// Opening returns the line that would bill an account's usage now, without its price.
func (c *Surveyor) Opening(ctx context.Context, of verdict.Account, meant settle.Meant) (settle.Opening, error) {
	known, err := c.read(ctx, []string{of.Customer}, c.Now.Add(-store.Recent))
	if err != nil {
		return settle.Opening{}, err
	}
	known.namesakes = nil // a price on a deactivated meter bills no new usage
	history := known.survey(of)
	history.Meant = meant
	return history.Opening(c.Now), nil
}

// read returns the records of some customers, with the lines that are unsettled or end at since or later.
func (c *Surveyor) read(ctx context.Context, customers []string, since time.Time) (*records, error) {
	stored, err := store.Load(ctx, c.Config, customers, since)
	if err != nil {
		return nil, err
	}
	all := &records{
		Progress: c.Progress, now: c.Now, subscriptions: c.Subscriptions,
		stored: map[string][]*verdict.Result{}, drafts: map[string][]settle.Draft{},
		ids: map[string]string{}, aliases: map[string][]string{},
	}
	name := func(customer string, aliases []string) {
		for _, alias := range aliases {
			all.ids[alias] = customer
		}
	}
	for _, customer := range customers { // one without a line or a subscription has its aliases nowhere else
		if v := c.Position.Visits[customer]; v != nil {
			name(customer, v.Aliases)
		}
	}
	finalized := map[string]bool{}
	for i, r := range stored {
		all.stored[r.Customer] = append(all.stored[r.Customer], &stored[i])
		name(r.Customer, r.Aliases)
		finalized[r.Invoice] = true
	}
	asked := map[string]bool{}
	for _, customer := range customers {
		asked[customer] = true
	}
	for id, d := range c.Position.Drafts {
		if !asked[d.Customer] || finalized[id] {
			continue
		}
		span := settle.Span{Start: d.Start, End: d.Created}
		all.drafts[d.Customer] = append(all.drafts[d.Customer], settle.Draft{Span: span, Stalled: d.Stalled})
	}
	var ids, meterIDs []string
	for _, customer := range customers {
		for _, s := range c.Subscriptions[customer] {
			ids = append(ids, s.ID)
			for _, it := range s.Items {
				meterIDs = append(meterIDs, it.MeterID)
			}
			name(customer, s.Aliases) // an alias may have moved since its line
		}
	}
	for alias, customer := range sorted.Map(all.ids) {
		all.aliases[customer] = append(all.aliases[customer], alias)
	}
	all.meters, err = c.listMeters(ctx, meterIDs)
	if err != nil {
		return nil, err
	}
	all.namesakes = provider.KnownNamesakes(ctx, c.Records)
	all.terms, err = events.EndedTerms(ctx, c.Config, ids...)
	return all, err
}

// survey returns an account's history, and its recorded gaps.
func (all *records) survey(a verdict.Account) *settle.Survey {
	m := all.meters[a.Meter]
	s := &settle.Survey{Now: all.now,
		Meter: m.ID, Level: m.Formula == ledger.Last, Drafts: all.drafts[a.Customer], Known: all.Events.Covered()}
	for _, r := range all.stored[a.Customer] {
		switch {
		case !settle.MayMatch(r.Meter, a.Meter): // a meter that is unknown has no name
		case r.Invoice == "":
			s.Recorded = append(s.Recorded, r.Gap())
		case r.Bare:
			s.Bare = append(s.Bare, r.Invoiced())
		case r.ReplacedBy == "":
			s.Lines = append(s.Lines, r.Invoiced())
		}
	}
	for _, sub := range all.subscriptions[a.Customer] {
		if namesakes := all.namesakes[a.Meter]; namesakes != nil {
			s.Subscriptions = append(s.Subscriptions, sub.OfNamesakes(namesakes, all.terms[sub.ID]))
		} else {
			s.Subscriptions = append(s.Subscriptions, sub.Of(m.ID, all.terms[sub.ID]))
		}
	}
	return s
}

// listMeters returns the meters, after listing them again if one of some ids is new. A subscription that has moved to
// a new meter would otherwise seem to have lost its price.
func (c *Surveyor) listMeters(ctx context.Context, ids []string) (map[string]reconcile.Meter, error) {
	meters, err := c.Records.MetersByEvent(ctx)
	if err != nil || c.relisted {
		return meters, err
	}
	names := c.MeterNames(ctx, meters)
	if !slices.ContainsFunc(ids, func(id string) bool { return id != "" && names[id].Event == "" }) {
		return meters, nil
	}
	c.relisted = true
	_, listed, err := provider.NamesakesOf(ctx, c.Records, 0)
	if err != nil || !listed {
		return meters, err
	}
	return c.Records.MetersByEvent(ctx)
}

// runs returns the runs that add to no gap, since a line has them or their period goes on.
func (all *records) runs(customers []string, since time.Time) *ledger.Runs {
	spans := map[string][]ledger.Span{}
	for _, customer := range customers {
		known := all.Events.Covered()
		times := []time.Time{since, known.Start, known.End}
		for _, r := range all.stored[customer] {
			l := r.Invoiced()
			times = append(times, l.Start, l.End)
		}
		for _, sub := range all.subscriptions[customer] {
			times = append(times, sub.Started, sub.Pause.Start, sub.Pause.End)
			for _, it := range sub.Items {
				times = append(times, it.Added, it.Period.Start.Truncate(time.Minute))
			}
			for _, t := range all.terms[sub.ID] {
				times = append(times, t.Start, t.End.Truncate(time.Minute))
			}
		}
		for _, name := range append([]string{customer}, all.aliases[customer]...) {
			for _, t := range times {
				spans[name] = append(spans[name], verdict.CutAt(t))
			}
		}
	}
	return &ledger.Runs{Spans: spans, Suffices: func(e *ledger.Entry) bool {
		customer := cmp.Or(all.ids[e.Customer], e.Customer)
		if all.meters[e.Meter].Formula == "" || !slices.Contains(customers, customer) || e.Run.Last.Before(since) {
			return true
		}
		h := all.survey(verdict.Account{Customer: customer, Meter: e.Meter})
		first := h.Place(settle.Usage{At: e.Run.First, Accepted: all.now})
		last := h.Place(settle.Usage{At: e.Run.Last, Accepted: all.now})
		lined := first.Cause.Rule().Gap == "" && first.Cause == last.Cause && first.Subscription == last.Subscription
		return lined && !(h.Level && e.Run.Tied)
	}}
}
