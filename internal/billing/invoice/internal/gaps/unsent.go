package gaps

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// sayingWhoPays returns the databases in which the application does.
func (c *Surveyor) sayingWhoPays() (ledger.Ledger, error) {
	says := map[string]bool{}
	said, err := c.whoPays()
	for key := range said {
		says[key[0]] = true
	}
	return slices.DeleteFunc(c.Ledger(), func(d ledger.Part) bool { return !says[d.Label] }), err
}

// Undeclared returns the customers of the tenants that have no value of paying, and whose rows have changed since a
// time. With the zero time, it returns all.
func (c *Surveyor) Undeclared(ctx context.Context, since time.Time) (all []string, _ error) {
	parts, err := c.sayingWhoPays()
	for _, d := range parts {
		found, err := d.Undeclared(ctx, since)
		if err != nil {
			return all, err
		}
		all = append(all, found...)
	}
	return all, err
}

// NoteUnsent has those databases look for usage that isn't sent for lack of a subscription or a price, and for
// subscribers who pass for free.
func (c *Surveyor) NoteUnsent(ctx context.Context) error {
	// Each search finds what it can, even if a database or the other search fails.
	customers, unpricedErr := c.Undeclared(ctx, time.Time{})
	if unpricedErr == nil {
		unpricedErr = c.NoteUnpriced(ctx, customers, true)
	}
	parts, _ := c.sayingWhoPays() // unpricedErr has its error
	unclaimedErr := parts.NoteUnclaimed(ctx, c.wouldCost(ctx, maps.Clone(c.Subscriptions), c.Now))
	if unpricedErr != nil {
		return unpricedErr
	}
	return unclaimedErr
}

// NoteUnpriced is ledger.Part.NoteUnpriced for those databases.
func (c *Surveyor) NoteUnpriced(ctx context.Context, customers []string, all bool) error {
	parts, err := c.sayingWhoPays()
	if err != nil {
		return err
	}
	return parts.AtOnce(ctx, func(ctx context.Context, _ int, d ledger.Part) error {
		return d.NoteUnpriced(ctx, customers, all, c.presentPlan, c.Answered)
	})
}

// presentPlan returns a customer's plan, and false during a trial or a pause.
func (c *Surveyor) presentPlan(customer string) (ledger.Plan, bool) {
	plan := ledger.Plan{Customer: customer, Kind: planOf(c.Subscriptions[customer], c.Now), Since: c.Now.Add(-store.Recent)}
	_, plan.Deleted = c.Deleted[customer]
	for _, s := range c.Subscriptions[customer] {
		switch {
		case s.Charges(c.Now):
			plan.Since = ledger.Later(plan.Since, s.Started, s.Trial.End, s.Pause.End)
		case s.Lasts(c.Now):
			return plan, false
		case plan.Unsubscribed:
			plan.Since = ledger.Later(plan.Since, s.Ended)
		}
	}
	return plan, true
}

// wouldCost returns a test of whether usage is known to cost money if it were sent. listed has subscriptions by
// customer. A plan that costs nothing is read once, however many customers have it.
func (c *Surveyor) wouldCost(ctx context.Context, listed map[string][]feeds.Subscription, now time.Time,
) func(ledger.Unclaimed) bool {
	meters, _ := c.Records.MetersByEvent(ctx) // the round has read them
	plans := map[string]settle.Line{}
	return func(u ledger.Unclaimed) bool {
		costs := func(l settle.Line) bool {
			l.Quantity = u.Sent
			return l.Adds(u.Amount).IsPositive()
		}
		if plan := plans[u.Price]; u.Price != "" && plan.Tiers != nil && !costs(plan) {
			return false
		}
		if listed[u.Customer] == nil { // the next sweep tries again
			listed[u.Customer], _ = c.Provider.Subscriptions(ctx, u.Customer, c.Budget)
		}
		return slices.ContainsFunc(listed[u.Customer], func(s feeds.Subscription) bool {
			if !s.Charges(u.Since) || !s.Charges(now) {
				return false
			}
			meter := cmp.Or(meters[u.MeterID].ID, u.MeterID) // a contract's periods name the event
			term := settle.Term{Subscription: s.ID, Meter: meter, End: now}
			open, err := c.Provider.OpenLine(ctx, s.Customer, &term, c.Budget)
			plans[term.Price] = settle.Line{Price: open.Price}
			open.Off = open.MostOff
			return err == nil && costs(open)
		})
	}
}
