package invoice

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
)

// Usage without a subscription or a price is owed only if the application vouches for it, with paying = true.

// vouchedSQL returns the numbers of the items that are vouched for. The subject_ref of a window begins with its source,
// meter and start. Other items have only the provider's meter. $6 names a customer of whom no subscription is listed: if
// weir.periods has one, it is on a test clock, and its invoices aren't listed either.
const vouchedSQL = `
SELECT i.n
  FROM unnest($2::text[], $3::text[], $4::text[], $5::timestamptz[], $6::text[])
       WITH ORDINALITY i (tenant, ref, event, at, unlisted, n),
       LATERAL (SELECT coalesce(max(meter), i.event) AS meter
                  FROM weir.meters
                 WHERE starts_with(substr(i.ref, strpos(i.ref, '/') + 1), meter || '/2')) m,
       weir.payer(i.tenant, $1, m.meter, i.at) p
 WHERE p.standing = 'vouched'
   AND NOT EXISTS (SELECT FROM weir.periods s WHERE s.customer = i.unlisted AND s.exporter = $1 AND s.item <> '' OFFSET 0)`

// noteVouched sets the field vouched of each usage.
func (c *surveyor) noteVouched(ctx context.Context, all []*unlinedUsage) error {
	return c.ledger().AtOnce(ctx, func(ctx context.Context, _ int, d ledger.Part) error {
		own := slices.DeleteFunc(slices.Clone(all), func(u *unlinedUsage) bool { return u.Database != d.Label })
		if len(own) == 0 {
			return nil
		}
		var tenants, refs, events []string
		unlisted := make([]string, len(own))
		var times []time.Time
		for i, u := range own {
			if c.subscriptions[u.Customer] == nil {
				unlisted[i] = u.Customer
			}
			tenants = append(tenants, u.TenantKey)
			refs = append(refs, u.SubjectRef)
			events = append(events, u.Entry.Meter)
			times = append(times, u.At)
		}
		found, err := fetch.Values[int](ctx, d.DB, "read who pays", vouchedSQL,
			c.Lane, tenants, refs, events, times, unlisted)
		for _, n := range found {
			own[n-1].vouched = true
		}
		return err
	})
}

// addClaims adds usage that may be vouched for to a survey. It watches a customer whose usage is too recent to tell.
func (c *surveyor) addClaims(ctx context.Context, s *survey, claims []*unlinedUsage) error {
	if err := c.noteVouched(ctx, claims); err != nil {
		return err
	}
	early := map[string]bool{}
	failed := map[string]bool{}
	for _, u := range claims {
		seen := cmp.Or(c.Position.Visits[u.Customer], &Visit{Read: c.now})
		ifPaying, grace := u.Cause.IfPaying()
		switch due := u.At.Add(grace); {
		case !u.vouched:
			s.add(u)
		case due.After(seen.Read):
			early[u.Customer] = true
			seen.Due = ledger.Earlier(cmp.Or(seen.Due, due), due)
		default:
			failed[u.Customer] = true
			u.Place = settle.Place{Cause: ifPaying}
			s.add(u)
		}
	}
	maps.DeleteFunc(early, func(customer string, _ bool) bool { return failed[customer] })
	maps.Copy(s.early, early)
	return nil
}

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
	if payersErr != nil {
		return payersErr
	}
	if unpricedErr != nil {
		return unpricedErr
	}
	return unclaimedErr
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
