package invoice

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/provider"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile"
)

// records is what weir and the provider have about a few customers. The maps are by customer, unless they say otherwise.
type records struct {
	*progress
	now           time.Time
	meters        map[string]reconcile.Meter // by event name
	namesakes     provider.Namesakes
	stored        map[string][]*Result
	subscriptions map[string][]Subscription
	drafts        map[string][]settle.Draft
	terms         map[string][]settle.Term // by subscription
	ids           map[string]string        // by alias
	aliases       map[string][]string
}

// surveyor reads the records of customers.
type surveyor struct {
	*Config
	*progress
	now           time.Time
	subscriptions map[string][]Subscription // by customer, of those that it is asked about
	whoPays       func() (payers, error)
	relisted      bool    // see listMeters
	probes        *Budget // for leaveOutClocks; nil if the subscriptions that it has are complete
}

// read returns the records of some customers, with the lines that are unsettled or end at since or later.
func (c *surveyor) read(ctx context.Context, customers []string, since time.Time) (*records, error) {
	stored, err := c.load(ctx, customers, since)
	if err != nil {
		return nil, err
	}
	all := &records{
		progress: c.progress, now: c.now, subscriptions: c.subscriptions,
		stored: map[string][]*Result{}, drafts: map[string][]settle.Draft{},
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
		for _, s := range c.subscriptions[customer] {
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
	all.terms, err = c.endedTerms(ctx, ids...)
	return all, err
}

// survey returns an account's history, and its recorded gaps.
func (all *records) survey(a account) *settle.Survey {
	m := all.meters[a.Meter]
	s := &settle.Survey{Now: all.now, History: settle.History{
		Meter: m.ID, Level: m.Formula == reconcile.Last, Drafts: all.drafts[a.Customer], Known: all.Events.known(),
	}}
	for _, r := range all.stored[a.Customer] {
		switch {
		case !settle.MayMatch(r.Meter, a.Meter): // a meter that is unknown has no name
		case r.Invoice == "":
			s.Recorded = append(s.Recorded, r.gap())
		case r.Bare:
			s.Bare = append(s.Bare, r.invoiced())
		case r.ReplacedBy == "":
			s.Lines = append(s.Lines, r.invoiced())
		}
	}
	for _, sub := range all.subscriptions[a.Customer] {
		if namesakes := all.namesakes[a.Meter]; namesakes != nil {
			s.Subscriptions = append(s.Subscriptions, sub.ofNamesakes(namesakes, all.terms[sub.ID]))
		} else {
			s.Subscriptions = append(s.Subscriptions, sub.of(m.ID, all.terms[sub.ID]))
		}
	}
	return s
}

// period returns when the line's billing period began. An invoice item may be on a later period's invoice.
func (l *lineFacts) period() time.Time {
	return ledger.Earlier(cmp.Or(l.InvoiceStart, l.Start), l.Start)
}

func (r *Result) invoiced() settle.Invoiced {
	l := settle.Invoiced{
		Subscription: r.Subscription, Price: r.Price, Span: settle.Span{Start: r.Start, End: r.End},
		Period: r.facts.Line.period(), Fixed: r.Fixed, Quantity: r.Quantity, Swallowed: r.facts.Swallowed,
		Lacks: r.lacks(), Void: r.Void, Forgiven: r.Forgiven, Interim: r.Interim,
	}
	if r.End.After(r.Fixed.Add(time.Minute)) {
		l.End = l.Start
	} else if r.hasCause(AtEnd) || !r.facts.LastMinute.IsZero() {
		l.End = l.End.Add(time.Minute)
	}
	return l
}

// gap returns stored usage without a line. Of one that an earlier release has stored, the name tells the cause.
func (r *Result) gap() settle.Gap {
	g := r.facts.Gap
	g.Name = strings.TrimPrefix(r.Item, r.Meter+"/")
	g.Used = settle.Span{Start: r.Start, End: r.End}
	g.Decided = r.decided
	named, _, _ := strings.Cut(g.Name, "/")
	switch {
	case g.Cause != "":
	case named != string(NoLine):
		g.Cause = settle.Cause(named)
	case r.facts.Pricing < unproven && r.facts.Unowed.IsZero():
		g.Cause = settle.Mixed
	default:
		g.Cause = settle.Unknown
	}
	return g
}

func (s *Subscription) charges(at time.Time) bool { return new(s.of("", nil)).Charges(at) }

// of returns what the subscription says about a meter.
func (s *Subscription) of(meterID string, terms []settle.Term) settle.Subscription {
	out := settle.Subscription{
		ID: s.ID, Started: s.Started, Ended: s.Ended, Trial: settle.Span(s.Trial), Pause: settle.Span(s.Pause), Terms: terms,
		Flexible: s.KeepsRemoved, Uncollected: s.Uncollected, CollectionPaused: s.CollectionPaused,
		Eventless: !slices.ContainsFunc(s.Items, func(it SubscriptionItem) bool { return !it.Added.IsZero() }),
	}
	// Another meter's item may have a longer period, but a removed price is billed on the subscription's next invoice.
	var invoiced time.Time
	for _, it := range s.Items {
		if !out.Eventless && it.Period.Start.After(it.Added) { // adding an item makes no invoice
			invoiced = ledger.Later(invoiced, it.Period.Start)
		}
	}
	for _, it := range s.Items {
		renewed := ledger.Later(invoiced, it.Period.Start)
		if it.MeterID == meterID {
			renewed = it.Period.Start
			out.Periods = append(out.Periods, settle.Span(it.Period))
			out.Added = ledger.Earlier(cmp.Or(out.Added, it.Added), it.Added)
		}
		out.Renewed = ledger.Earlier(cmp.Or(out.Renewed, renewed), renewed)
		out.Length = max(out.Length, it.Period.End.Sub(it.Period.Start))
	}
	return out
}
