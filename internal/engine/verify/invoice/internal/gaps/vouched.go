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

// Usage without a subscription or a price is owed if the application vouches for it, with paying = true. If it says
// neither that nor that the usage is free, see gap_questions.go.

// vouchedSQL returns for each item whether it is vouched for, and whether it is said to be free: by its tenant's row of
// that time or of today, or by a row with paying = true that weir.payer excuses as a sign-up or a cancellation.
//
// The subject_ref of a window begins with its source, meter and start. Other items have only the provider's meter. $6
// names a customer of whom no subscription is listed: if weir.periods has one, it is on a test clock, and its invoices
// aren't listed either.
const vouchedSQL = `
SELECT i.n, (p.standing = 'vouched') IS TRUE AND NOT on_clock, on_clock OR said.free IS TRUE
  FROM unnest($2::text[], $3::text[], $4::text[], $5::timestamptz[], $6::text[])
       WITH ORDINALITY i (tenant, ref, event, at, unlisted, n),
       LATERAL (SELECT coalesce(max(meter), i.event) AS meter
                  FROM weir.meters
                 WHERE starts_with(substr(i.ref, strpos(i.ref, '/') + 1), meter || '/2')) m,
       weir.payer(i.tenant, $1, m.meter, i.at) p,
       LATERAL (SELECT EXISTS (SELECT FROM weir.periods s
                                WHERE s.customer = i.unlisted AND s.exporter = $1 AND s.item <> '' OFFSET 0)) c (on_clock),
       LATERAL (SELECT bool_or(y.listed AND (y.customer IS NULL OR NOT y.paying OR m.meter <> ALL (y.meters)
                                             OR y.paying AND y.noted_at <= i.at AND p.standing = 'free')) AS free
                  FROM (SELECT *, lead(since) OVER (ORDER BY noted_at) AS until
                          FROM weir.payers
                         WHERE (tenant_key, exporter) = (i.tenant, $1)) y
                 WHERE y.until IS NULL OR y.since <= i.at AND i.at < y.until) said`

// noteVouched sets the fields vouched and saidFree of each usage.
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
		var n int
		var vouched, saidFree bool
		rows := fetch.Rows(ctx, d.DB, "read who pays", vouchedSQL, c.Lane, tenants, refs, events, times, unlisted)
		return rows.Each([]any{&n, &vouched, &saidFree}, func() error {
			own[n-1].vouched = vouched && own[n-1].mayVouch
			own[n-1].saidFree = saidFree
			return nil
		})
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
			s.addUnvouched(u, u.saidFree)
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

// sayingWhoPays returns the databases in which the application does.
func (p *planner) sayingWhoPays() (ledger.Ledger, error) {
	says := map[string]bool{}
	said, err := p.whoPays()
	for key := range said {
		says[key[0]] = true
	}
	return slices.DeleteFunc(p.ledger(), func(d ledger.Part) bool { return !says[d.Label] }), err
}

// noteUnsent has those databases look for usage that isn't sent for lack of a subscription or a price, and for
// subscribers who pass for free.
func (p *planner) noteUnsent(ctx context.Context) error {
	// Each search finds what it can, even if a database or the other search fails.
	customers, unpricedErr := p.undeclared(ctx, time.Time{})
	if unpricedErr == nil {
		unpricedErr = p.noteUnpriced(ctx, customers, true)
	}
	parts, _ := p.sayingWhoPays() // unpricedErr has its error
	unclaimedErr := parts.NoteUnclaimed(ctx, p.wouldCost(ctx, maps.Clone(p.subscriptions), p.now))
	if unpricedErr != nil {
		return unpricedErr
	}
	return unclaimedErr
}

// noteUnpriced is ledger.Part.NoteUnpriced for those databases.
func (p *planner) noteUnpriced(ctx context.Context, customers []string, all bool) error {
	parts, err := p.sayingWhoPays()
	if err != nil {
		return err
	}
	return parts.AtOnce(ctx, func(ctx context.Context, _ int, d ledger.Part) error {
		return d.NoteUnpriced(ctx, customers, all, p.presentPlan, p.Answered)
	})
}

// presentPlan returns a customer's plan, and false during a trial or a pause.
func (p *planner) presentPlan(customer string) (ledger.Plan, bool) {
	plan := ledger.Plan{Customer: customer, Kind: planOf(p.subscriptions[customer], p.now), Since: p.now.Add(-recent)}
	for _, s := range p.subscriptions[customer] {
		switch {
		case s.charges(p.now):
			plan.Since = ledger.Later(plan.Since, s.Started, s.Trial.End, s.Pause.End)
		case s.lasts(p.now):
			return plan, false
		case plan.Unsubscribed:
			plan.Since = ledger.Later(plan.Since, s.Ended)
		}
	}
	return plan, true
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
