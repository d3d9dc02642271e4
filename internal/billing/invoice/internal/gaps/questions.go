package gaps

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/progress"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/freeusage"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Usage without a subscription or a price, about which the application says nothing, may be a free tier or a mistake.
// It is a debt with a question, until the seller has answered that its kind is free.

// SignUpTakes is how far apart the application and the provider may be, when a subscription or a price begins or ends.
const SignUpTakes = time.Hour

// unanswered is an account's usage of the kinds that no answer covers.
type unanswered struct {
	raised map[settle.Cause]bool // the debts that some of it has become
	items  int                   // of those debts
	minor  []*unlinedUsage       // raises no question, but belongs to the amount of one
	due    time.Time             // when the earliest usage that is too recent to tell no longer is; zero if none is
	// awaitsSignUp means that it has such usage, or recent usage that is vouched for, and has never had a subscription.
	awaitsSignUp bool
}

// planOf returns the plan of the subscriptions that have lasted at a time, as they are now.
func planOf(subscriptions []feeds.Subscription, at time.Time) freeusage.Kind {
	kind := freeusage.Kind{Unsubscribed: true}
	for _, s := range subscriptions {
		if !s.Lasts(at) {
			continue
		}
		kind.Unsubscribed = false
		kind.Plan = append(kind.Plan, s.Plan...)
		kind.Metered = kind.Metered || slices.ContainsFunc(s.Items, func(it feeds.SubscriptionItem) bool { return it.MeterID != "" })
	}
	return kind
}

// kindOf returns the kind of usage that had no subscription or no price. If the subscription has got the price since,
// only an earlier question can tell which plan lacked it.
func (s *survey) kindOf(u *unlinedUsage) freeusage.Kind {
	if u.Cause == settle.Unsubscribed {
		return freeusage.Kind{Unsubscribed: true}
	}
	customer := u.Entry.Customer
	meter := u.Entry.Meter
	pricedSince := func(sub settle.Subscription) bool {
		return sub.Periods != nil && !sub.Started.After(u.At) && (sub.Ended.IsZero() || u.At.Before(sub.Ended))
	}
	if !slices.ContainsFunc(s.of(customer, meter).Subscriptions, pricedSince) {
		return planOf(s.subscriptions[customer], u.At)
	}
	for _, r := range s.stored[customer] {
		if q := r.Facts.Question; q != nil && r.Meter == meter && !q.Kind.Unsubscribed {
			return q.Kind
		}
	}
	return freeusage.Kind{Replaced: true}
}

func (s *survey) isAnswered(u *unlinedUsage) bool {
	return s.Answered.Cover(s.kindOf(u), u.Entry.Meter)
}

// wasDecided reports whether usage is in a debt of some cause that was written off. That stands, whatever is answered
// later: usage that somebody has billed by hand would otherwise have to be refunded.
func (a *surveyed) wasDecided(at time.Time, cause settle.Cause) bool {
	return slices.ContainsFunc(a.Recorded, func(g settle.Gap) bool { return g.Decided && g.Cause == cause && g.Used.Has(at) })
}

// wasNamed reports whether an earlier search has found usage in a debt of some cause.
func (a *surveyed) wasNamed(at time.Time, cause settle.Cause) bool {
	return slices.ContainsFunc(a.Recorded, func(g settle.Gap) bool { return g.Cause == cause && g.Used.Has(at) })
}

// nearChange reports whether a subscription, or its price for the meter, has begun or ended about a time.
func (a *surveyed) nearChange(at time.Time) bool {
	near := func(change time.Time) bool { return at.Sub(change).Abs() <= SignUpTakes }
	ofMeter := func(t settle.Term) bool { return t.Meter == a.Meter && near(t.End) }
	return slices.ContainsFunc(a.Subscriptions, func(s settle.Subscription) bool {
		return near(s.Started) || near(s.Ended) || near(s.Added) || slices.ContainsFunc(s.Terms, ofMeter)
	})
}

func (a *surveyed) neverSubscribed() bool { return len(a.Subscriptions)+len(a.Lines) == 0 }

// addUnvouched adds usage without a subscription or a price that the application hasn't said to be owed. saidFree
// reports that it has said the opposite.
func (s *survey) addUnvouched(u *unlinedUsage, saidFree bool) {
	u.saidFree = saidFree
	if a := s.of(u.Entry.Customer, u.Entry.Meter); s.mayBeUnmatched(a, u) {
		a.corrections = append(a.corrections, u)
		return
	}
	s.addFreeOrQuestioned(u)
}

func (s *survey) addFreeOrQuestioned(u *unlinedUsage) {
	a := s.of(u.Entry.Customer, u.Entry.Meter)
	debt, _ := u.Cause.IfPaying()
	isFree := u.saidFree || s.isAnswered(u)
	read := cmp.Or(s.Position.Visits[u.Entry.Customer], &feeds.Visit{Read: s.now}).Read
	deleted, isDeleted := s.Deleted[u.Entry.Customer]
	outlasts := isDeleted && u.At.Sub(deleted) > ledger.StopTakes // no subscription can follow, so there is nothing to wait for
	switch due := u.At.Add(SignUpTakes); {
	case a.wasDecided(u.At, debt) && isFree:
		u.Place = settle.Place{Cause: debt}
		s.add(u)
	case a.wasDecided(u.At, debt):
		s.addQuestioned(u)
	case isFree || !u.Arrived() && u.GivenUp == "": // an item that waits for a person is named as such
		s.add(u)
	case u.At.Before(s.now.Add(-store.Recent)) && !a.wasNamed(u.At, debt): // another debt has had all of the past read
		s.add(u)
	case due.After(read) && !outlasts:
		a.due = ledger.Earlier(cmp.Or(a.due, due), due)
		a.awaitsSignUp = a.neverSubscribed()
		s.add(u)
	case a.nearChange(u.At) && !outlasts || !s.usage(u.Entry).Amount.IsPositive():
		a.minor = append(a.minor, u)
	default:
		if a.raised == nil {
			a.raised = map[settle.Cause]bool{}
		}
		a.raised[debt] = true
		a.items++
		s.addQuestioned(u)
	}
}

func (s *survey) addQuestioned(u *unlinedUsage) {
	kind := s.kindOf(u)
	debt, _ := u.Cause.IfPaying()
	u.question = &verdict.Question{Answer: kind.Answer(u.Entry.Meter), Kind: kind}
	u.Place = settle.Place{Cause: debt}
	s.add(u)
}

// addMinor adds the usage that has waited to see whether its account has a question.
func (s *survey) addMinor() {
	for _, a := range s.accounts {
		for _, u := range a.minor {
			if debt, _ := u.Cause.IfPaying(); a.raised[debt] {
				s.addQuestioned(u)
			} else {
				s.add(u)
			}
		}
	}
}

// recheckedItems is up to how many items an account with a question is read again in each round.
const recheckedItems = 10_000

// noteUnsure notes the customers whose usage is too recent to tell, and those with a question, which a new subscription
// may end.
func (c *Surveyor) noteUnsure(s *survey) {
	for of, a := range s.accounts {
		tooRecent := a.raised == nil && !a.due.IsZero()
		if visit := c.Position.Visits[of.Customer]; visit != nil && tooRecent {
			visit.Due = ledger.Earlier(cmp.Or(visit.Due, a.due), a.due)
		}
		if len(c.Unsure) < progress.CustomersAtOnce && (tooRecent || a.raised != nil && a.items <= recheckedItems) {
			c.Unsure = ledger.Names(c.Unsure, []string{of.Customer})
		}
	}
}

// leaveOutClocks takes the customers on a test clock out of a survey, since neither their subscriptions nor their
// invoices are listed with the others. It asks about each customer who is about to be named for the lack of one.
func (c *Surveyor) leaveOutClocks(ctx context.Context, s *survey) {
	if c.Probes == nil {
		return
	}
	suspects := map[string]bool{}
	for of, a := range s.accounts {
		named := slices.ContainsFunc(s.stored[of.Customer], func(r *verdict.Result) bool { return r.Facts.Question != nil })
		isNew := a.awaitsSignUp && len(s.stored[of.Customer]) == 0
		if (a.raised[settle.NoSubscription] && !named || isNew) && c.Subscriptions[of.Customer] == nil {
			suspects[of.Customer] = true
		}
	}
	for customer := range suspects {
		if found, _ := c.Provider.Subscriptions(ctx, customer, c.Probes); found != nil { // in doubt, the usage is named
			delete(s.stored, customer)
			maps.DeleteFunc(s.accounts, func(a verdict.Account, _ *surveyed) bool { return a.Customer == customer })
		}
	}
}
