package invoice

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
)

// noteUnpriced has the databases that say who pays look for usage for which a paid subscription has no price, and
// for subscribers who pass for free.
func (p *planner) noteUnpriced(ctx context.Context, subscriptions []Subscription) error {
	paid := map[string]time.Time{}
	for _, s := range subscriptions {
		if s.Paid && s.charges(p.now) {
			paid[s.Customer] = ledger.Later(paid[s.Customer], s.Started, s.Trial.End, s.Pause.End)
		}
	}
	says := map[string]bool{}
	said, payersErr := p.whoPays()
	for key := range said {
		says[key[0]] = true
	}
	parts := slices.DeleteFunc(p.ledger(), func(d ledger.Part) bool { return !says[d.Label] })
	// Each search finds what it can, even if a database or the other search fails.
	unpricedErr := parts.AtOnce(ctx, func(ctx context.Context, _ int, d ledger.Part) error { return d.NoteUnpriced(ctx, paid) })
	unclaimedErr := parts.NoteUnclaimed(ctx, p.wouldCost(ctx, maps.Clone(p.subscriptions), p.now))
	return cmp.Or(payersErr, unpricedErr, unclaimedErr)
}

// wouldCost returns a test of whether usage is known to cost money if it were sent. listed has subscriptions by
// customer. A plan that costs nothing is read once, however many customers have it.
func (p *planner) wouldCost(ctx context.Context, listed map[string][]Subscription, now time.Time,
) func(ledger.Unclaimed) bool {
	reader, unreadable := p.prices()
	meters, _ := p.Records.MetersByEvent(ctx) // the round has read them
	plans := map[string]settle.Line{}
	return func(u ledger.Unclaimed) bool {
		costs := func(l settle.Line) bool {
			l.Quantity = u.Sent
			return l.Adds(u.Amount).IsPositive()
		}
		if plan := plans[u.Price]; unreadable != nil || u.Price != "" && plan.Tiers != nil && !costs(plan) {
			return false
		}
		if listed[u.Customer] == nil { // the next sweep tries again
			listed[u.Customer], _ = p.feed.Subscriptions(ctx, u.Customer, p.budget)
		}
		return slices.ContainsFunc(listed[u.Customer], func(s Subscription) bool {
			if !s.charges(u.Since) || !s.charges(now) {
				return false
			}
			meter := cmp.Or(meters[u.MeterID].ID, u.MeterID) // a contract's periods name the event
			term := settle.Term{Subscription: s.ID, Meter: meter, End: now}
			open, err := reader.OpenLine(ctx, s.Customer, &term, p.budget)
			plans[term.Price] = settle.Line{Price: open.Price}
			open.Off = open.MostOff
			return err == nil && costs(open)
		})
	}
}
