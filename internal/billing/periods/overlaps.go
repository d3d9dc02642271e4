package periods

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// This file finds the customers who have two running prices on one meter. Each price bills all of the usage.

// Overlap is such a customer.
type Overlap struct {
	Customer      string    `json:"customer"`
	Meters        []string  `json:"meters"`
	Subscriptions []string  `json:"subscriptions"` // or contracts; only one if it has both prices
	Prices        []string  `json:"prices"`        // one that two subscriptions have comes twice
	Since         time.Time `json:"since"`
	Ends          time.Time `json:"ends"` // the first of the running periods

	// Contracts means that the provider has those instead of subscriptions.
	Contracts bool `json:"contracts,omitempty"`
	// OnePlan means that each meter's prices came together, in one subscription. A plan may well have two on a meter.
	OnePlan bool `json:"one_plan,omitempty"`
	// Doubled has the other meters. Only the first overlaps have amounts.
	Doubled []Doubled `json:"doubled,omitempty"`
	// Holds means that their usage isn't sent: see holds.go.
	Holds bool `json:"holds,omitempty"`
	// Renewed is when one of the periods last ended. Over means that only its draft invoice still overlaps.
	Renewed time.Time `json:"renewed,omitzero"`
	Over    bool      `json:"over,omitempty"`
	// Spare is the subscription that should go, if its state tells.
	Spare Spare `json:"spare,omitzero"`
}

// NeedsAnswer reports whether somebody must end the overlap, or say that it is meant.
func (o Overlap) NeedsAnswer() bool { return o.Holds && o.Spare.Why != RunsOut }

// Doubled is a meter that has got a second subscription, or a second price.
type Doubled struct {
	Meter string     `json:"meter"`
	Event string     `json:"event"` // the provider's name for it
	Since time.Time  `json:"since"`
	Newer []Newcomer `json:"newer,omitempty"`
	Used
}

// Newcomer is what has begun to bill a meter that was billed already.
type Newcomer struct {
	Subscription string `json:"subscription"`
	// Price is set if it was added to the subscription that has the first one.
	Price string    `json:"price,omitempty"`
	Added time.Time `json:"-"`
}

// dismissal begins the selection of an act that dismisses an Overlap. That record is all that weir keeps of the
// decision, so the texts of Dismissal and PlanDismissal must never change.
const dismissal = "dismiss the warning of two subscriptions in lane "

// Dismissal returns the selection of the act that dismisses this customer's subscriptions.
func (o Overlap) Dismissal(lane string) string {
	return fmt.Sprintf("%s%s: customer %s, subscriptions %s, meters %s",
		dismissal, lane, o.Customer, strings.Join(o.Subscriptions, " "), strings.Join(o.Meters, " "))
}

// PlanDismissal returns the selection of the act that dismisses the same prices for all customers.
func (o Overlap) PlanDismissal(lane string) string {
	return fmt.Sprintf("%s%s: all customers, prices %s, meters %s",
		dismissal, lane, strings.Join(o.Prices, " "), strings.Join(o.Meters, " "))
}

// dismissals has the selections of such acts.
type dismissals map[string]bool

func readDismissals(ctx context.Context, db machine.DB) (dismissals, error) {
	selections, err := fetch.Values[string](ctx, db, "read dismissed warnings",
		`SELECT selection FROM weir.acts WHERE starts_with(selection, $1)`, dismissal)
	all := dismissals{}
	for _, selection := range selections {
		all[selection] = true
	}
	return all, err
}

func (d dismissals) cover(lane string, o Overlap) bool {
	return d[o.Dismissal(lane)] || d[o.PlanDismissal(lane)]
}

// Intended returns a test of whether somebody has dismissed two prices of a customer, each with its subscription.
func Intended(ctx context.Context, db machine.DB, lane string) (func(customer string, subscriptions, prices [2]string) bool, error) {
	all, err := readDismissals(ctx, db)
	listed := func(selection, prefix string) []string {
		rest, found := strings.CutPrefix(selection, dismissal+lane+": "+prefix)
		if !found {
			return nil
		}
		names, _, _ := strings.Cut(rest, ", meters ")
		return strings.Fields(names)
	}
	return func(customer string, subscriptions, prices [2]string) bool {
		for selection := range all {
			own := listed(selection, "customer "+customer+", subscriptions ")
			if slices.Contains(own, subscriptions[0]) && slices.Contains(own, subscriptions[1]) {
				return true
			}
			plan := listed(selection, "all customers, prices ")
			if i := slices.Index(plan, prices[0]); i >= 0 && slices.Contains(slices.Delete(plan, i, i+1), prices[1]) {
				return true
			}
		}
		return false
	}, err
}

// OpenOverlaps returns s.Overlaps without those that are over, or that somebody has dismissed since the round.
func (s State) OpenOverlaps(ctx context.Context, db machine.DB) ([]Overlap, error) {
	if len(s.Overlaps) == 0 {
		return nil, nil
	}
	dismissed, err := readDismissals(ctx, db)
	if err != nil {
		return nil, err
	}
	closed := func(o Overlap) bool { return o.Over || dismissed.cover(s.Lane, o) }
	return slices.DeleteFunc(slices.Clone(s.Overlaps), closed), nil
}

// Asks reports whether a person has yet to say if a customer's two prices for an event are meant.
func (s State) Asks(customer, event string) bool {
	return slices.ContainsFunc(s.Overlaps, func(o Overlap) bool {
		doubled := slices.ContainsFunc(o.Doubled, func(d Doubled) bool { return d.Event == event })
		return o.Customer == customer && doubled && o.NeedsAnswer() && !o.Over
	})
}

// MayYetAsk reports whether rounds may still find a second price that came just before a time.
func (s State) MayYetAsk(before time.Time) bool {
	return s.Denied == "" && s.Searched.Before(before.Add(changeTakes)) && s.Now.Sub(before) < noticeTakes
}

const (
	// maxOverlaps limits those that hold nothing, and those that get amounts.
	maxOverlaps = 20
	// changeTakes is how long an application may need to cancel a subscription after it has created the next.
	changeTakes = 5 * time.Minute
	// noticeTakes is how long rounds may need to find a second price: see searchDue.
	noticeTakes = 90 * time.Minute
	// together is how long an application may need to give a subscription the prices of one plan.
	together = time.Minute
	// handover is how long a subscription with a known end may outlast the start of the one that replaces it.
	handover = time.Hour
	// maxQuestions limits the requests of a round about the standing of subscriptions.
	maxQuestions = 100
)

// runningItem is an item's running span.
type runningItem struct {
	Customer, Meter, Subscription, Price string
	Added, Begins, Ends                  time.Time
}

// doubledSQL returns the items that run at $2 and were added by $3, if their customer has several on the meter. It
// takes the spans to look at. With Schedules ($4), an item is named after its contract.
const doubledSQL = `
SELECT customer, meter, CASE WHEN $4 THEN split_part(item, '/', 1) ELSE subscription END, price, added, begins, ends
  FROM (SELECT *, count(*) OVER (PARTITION BY customer, meter) AS items
          FROM %s p
         WHERE exporter = $1 AND item <> '' AND begins <= $2 AND $2 < ends AND added <= $3
           AND (NOT $4 OR fate = '` + invoiced + `')) p
 WHERE items > 1
 ORDER BY added DESC, item`

const spansOfCustomersSQL = `(
SELECT s.* FROM unnest($5::text[]) name, LATERAL (SELECT * FROM weir.periods WHERE customer = name OFFSET 0) s)`

// doubledItems returns those items by customer, the newest first. Unless all is set, it only looks at the customers who
// had an overlap, or whose subscriptions have changed in this round.
func (r *round) doubledItems(ctx context.Context, all bool) (map[string][]runningItem, error) {
	at := r.now
	if read := r.readAt(); read != nil {
		at = *read
	}
	spans := "weir.periods"
	args := []any{r.Lane, at, at.Add(-changeTakes), r.Schedules != nil}
	if !all {
		customers := map[string]bool{}
		for _, o := range r.state.Overlaps {
			customers[o.Customer] = true
		}
		for _, states := range r.changes {
			customers[states[0].Customer] = true
		}
		if len(customers) == 0 {
			return nil, nil
		}
		spans = spansOfCustomersSQL
		args = append(args, slices.Collect(maps.Keys(customers)))
	}
	items, err := fetch.Structs[runningItem](ctx, r.DB, "look for second subscriptions",
		fmt.Sprintf(doubledSQL, spans), args...)
	byCustomer := map[string][]runningItem{}
	for _, it := range items {
		byCustomer[it.Customer] = append(byCustomer[it.Customer], it)
	}
	return byCustomer, err
}

const sendsSQL = `
SELECT EXISTS (SELECT FROM weir.awaiting WHERE exporter = $1 AND mode = ANY ('{live,test}') AND meter = $2)
    OR EXISTS (SELECT FROM weir.buckets WHERE exporter = $1 AND mode = ANY ('{live,test}') AND meter = $2)`

// sentMeters returns the meters that the lane sends raw usage or other items to, by the provider's ids.
func (r *round) sentMeters(ctx context.Context) (map[string]Meter, error) {
	names := map[string]Meter{}
	for _, m := range r.Meters {
		if id := r.meters[m.Event]; m.Name > names[id].Name {
			names[id] = m
		}
	}
	for event, id := range r.meters {
		if names[id].Name != "" {
			continue
		}
		sends, err := fetch.Value[bool](ctx, r.DB, "look for a meter's items", sendsSQL, r.Lane, event)
		if err != nil && !pgerr.Missing(err) { // a relay that doesn't reconcile need not read them
			return nil, err
		}
		if sends {
			names[id] = Meter{Name: event, Event: event}
		}
	}
	return names, nil
}

// overlapOf returns the overlap among one customer's items, which come the newest first, if there is one.
func overlapOf(items []runningItem, names map[string]Meter) (o Overlap, found bool) {
	byMeter := map[string][]runningItem{}
	for _, it := range items {
		if name := names[it.Meter].Name; name != "" {
			byMeter[name] = append(byMeter[name], it)
		}
	}
	for name, same := range sorted.Map(byMeter) {
		newest := same[0].Added
		same = slices.DeleteFunc(same, func(it runningItem) bool { return it.Ends.Sub(newest) <= handover })
		if len(same) < 2 {
			continue
		}
		if !found {
			o = Overlap{Customer: same[0].Customer, Since: newest, Ends: same[0].Ends}
			found = true
		}
		o.Meters = append(o.Meters, name)
		if newer := newcomers(same); newer != nil {
			o.Doubled = append(o.Doubled, Doubled{Meter: name, Event: names[same[0].Meter].Event, Since: newer[0].Added, Newer: newer})
		}
		o.Since = ledger.Earlier(o.Since, same[len(same)-2].Added).UTC()
		for _, it := range same {
			o.Subscriptions = append(o.Subscriptions, it.Subscription)
			o.Prices = append(o.Prices, it.Price)
			o.Ends = ledger.Earlier(o.Ends, it.Ends).UTC()
		}
	}
	slices.Sort(o.Prices)
	slices.Sort(o.Subscriptions)
	o.Subscriptions = slices.Compact(o.Subscriptions)
	o.OnePlan = o.Doubled == nil
	return o, found
}

// newcomers returns the items of a meter that didn't come with the oldest, in their order. It takes the newest first.
func newcomers(items []runningItem) (newer []Newcomer) {
	oldest := items[len(items)-1]
	for _, it := range slices.Backward(items) {
		switch {
		case it.Subscription != oldest.Subscription:
			newer = append(newer, Newcomer{Subscription: it.Subscription, Added: it.Added.UTC()})
		case it.Added.Sub(oldest.Added) > together:
			newer = append(newer, Newcomer{Subscription: it.Subscription, Price: it.Price, Added: it.Added.UTC()})
		}
	}
	return newer
}

// findOverlaps sets State.Overlaps. See doubledItems for all.
func (r *round) findOverlaps(ctx context.Context, all bool) error {
	doubled, err := r.doubledItems(ctx, all)
	if err != nil {
		return err
	}
	r.forgetStandings(doubled, all)
	if len(doubled) == 0 {
		r.state.Overlaps, err = r.withDrafts(ctx, nil)
		return err
	}
	names, err := r.sentMeters(ctx)
	if err != nil {
		return err
	}
	dismissed, err := readDismissals(ctx, r.DB)
	if err != nil {
		return err
	}
	known := byCustomer(r.state.Overlaps)
	var overlaps []Overlap
	notes := 0
	leftAtFirst := r.left
	for customer, items := range sorted.Map(doubled) {
		o, found := overlapOf(items, names)
		if !found || dismissed.cover(r.Lane, o) || o.OnePlan && notes == maxOverlaps {
			continue
		}
		if leftAtFirst-r.left >= maxQuestions { // a later round asks
			if before, was := known[customer]; was {
				overlaps = append(overlaps, before)
			}
			continue
		}
		if err := r.askStandings(ctx, items); err != nil {
			return err
		}
		o, found = r.state.Standings.overlapOf(items, names)
		if !found || dismissed.cover(r.Lane, o) || !o.Holds && notes == maxOverlaps {
			continue
		}
		o.Contracts = r.Schedules != nil
		overlaps = append(overlaps, o)
		if !o.Holds {
			notes++
		}
	}
	r.addAmounts(ctx, overlaps)
	r.state.Overlaps, err = r.withDrafts(ctx, overlaps)
	return err
}

func byCustomer(overlaps []Overlap) map[string]Overlap {
	all := map[string]Overlap{}
	for _, o := range overlaps {
		all[o.Customer] = o
	}
	return all
}

// addAmounts sets the amounts of the first overlaps.
func (r *round) addAmounts(ctx context.Context, overlaps []Overlap) {
	left := maxOverlaps
	for _, o := range overlaps {
		if !o.Holds || left == 0 {
			continue
		}
		left--
		for i, d := range o.Doubled {
			o.Doubled[i].Used = r.used(ctx, d.Event, map[string]time.Time{o.Customer: d.Since})
		}
	}
}

// forgetDismissed removes those from State.Overlaps. That needs no request, so it also works while rounds fail.
func (r *round) forgetDismissed(ctx context.Context) error {
	if len(r.state.Overlaps) == 0 {
		return nil
	}
	dismissed, err := readDismissals(ctx, r.DB)
	r.state.Overlaps = slices.DeleteFunc(r.state.Overlaps, func(o Overlap) bool { return dismissed.cover(r.Lane, o) })
	return err
}
