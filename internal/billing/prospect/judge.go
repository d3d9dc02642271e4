package prospect

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Lateness says whether the usage that an action sends reaches its invoice.
type Lateness string

// The cases, other than being in time.
const (
	AllLate   Lateness = "all"   // weir has seen each of the invoices finalized
	TooLate   Lateness = "final" // likewise, and no later invoice would bill the usage
	SomeLate  Lateness = "some"  // it has seen one
	MaybeLate Lateness = "maybe" // one should have closed by now

	AllUnsubscribed   Lateness = "unsubscribed"       // it is from after the end of its subscription
	SomeUnsubscribed  Lateness = "some_unsubscribed"  // a part is
	MaybeUnsubscribed Lateness = "maybe_unsubscribed" // a part is from after a period that ended early
	MaybeUninvoiced   Lateness = "maybe_uninvoiced"   // a part is from a subscription that has ended, perhaps without an invoice
	MaybeDropped      Lateness = "maybe_dropped"      // a part is from before its price was replaced or removed

	AllUnlined   Lateness = "unlined"       // it is in a Gap
	SomeUnlined  Lateness = "some_unlined"  // a part is
	MaybeUnlined Lateness = "maybe_unlined" // a part follows one that lasts, or weir has seen no price for it
)

// outlooks has for each case how little it promises, and how a headline ends: with what speaks against a bill, or else
// with the condition for one.
var outlooks = map[Lateness]struct {
	rank                     int
	bills, because, provided string
}{
	MaybeLate:         {rank: 1, provided: "the invoice is still open"},
	MaybeUnsubscribed: {rank: 1, provided: "the subscription is still active"},
	MaybeUninvoiced:   {rank: 1, provided: "the ended subscription gets a final invoice"},
	MaybeDropped:      {rank: 1, provided: "a later invoice includes usage from before the price changed"},
	MaybeUnlined:      {rank: 1, provided: "the customer has got a subscription with a price"},
	SomeLate:          {rank: 2, bills: "not bill everything yet", because: "the invoice for some of the usage is closed"},
	SomeUnsubscribed:  {rank: 2, bills: "not bill everything", because: "some of the usage is from after its subscription ended"},
	SomeUnlined:       {rank: 2, bills: "not bill everything", because: "some of the usage isn't covered by a paid subscription"},
	AllLate:           {rank: 3, bills: "bill nothing yet", because: "the invoice is closed"},
	TooLate:           {rank: 4, bills: "bill nothing", because: "the invoice is closed"},
	AllUnsubscribed:   {rank: 4, bills: "bill nothing", because: "the subscription has ended"},
	AllUnlined:        {rank: 4, bills: "bill nothing", because: "the usage isn't covered by a paid subscription"},
}

// Worse reports whether a case promises less than another.
func (l Lateness) Worse(than Lateness) bool { return outlooks[l].rank > outlooks[than].rank }

// Against returns what sending would do instead of billing, and why. Both are "" if nothing is known to stand in the way.
func (l Lateness) Against() (bills, because string) { return outlooks[l].bills, outlooks[l].because }

// Provided returns what must hold for a bill and weir doesn't know, or "".
func (l Lateness) Provided() string { return outlooks[l].provided }

// Judge says whether usage that is sent now gets on its invoices, in a word and in sentences. all must not be empty.
func Judge(all []Prospect, now time.Time) (Lateness, string) {
	finalized := func(p Prospect) bool { return p.Finalized }
	if i := slices.IndexFunc(all, Prospect.Unbilled); i >= 0 {
		whole, part, why := AllUnsubscribed, SomeUnsubscribed, ""
		if p := all[i]; p.Unsubscribed {
			why = p.Ending() + ", and weir knows of nothing that replaces it."
			if p.Removed {
				whole, part = AllUnlined, SomeUnlined
			}
		} else {
			whole, part, why = AllUnlined, SomeUnlined, fmt.Sprintf("Customer %s %s.", p.Customer, p.Gap.Why())
		}
		if !slices.ContainsFunc(all, func(p Prospect) bool { return !p.Unbilled() }) {
			return whole, "No. " + why
		}
		if !slices.ContainsFunc(all, finalized) { // else there is more to do
			return part, "Not all of it. " + why
		}
	}
	first := slices.MinFunc(all, func(a, b Prospect) int { return a.Closes.Compare(b.Closes) })
	if i := slices.IndexFunc(all, finalized); i >= 0 {
		first = all[i]
	}
	at := units.Time(first.Closes)
	remedy, carries := remedyFor(all, now)
	const guess = "weir doesn't know the billing period. If periods are months,"
	cut := slices.IndexFunc(all, func(p Prospect) bool { return !p.Cut.IsZero() })
	gap := slices.IndexFunc(all, func(p Prospect) bool { return p.Gap != nil && p.Ended.IsZero() })
	unseen := slices.IndexFunc(all, Prospect.Unseen)
	ended := slices.IndexFunc(all, Prospect.AwaitsLastInvoice)
	changed := slices.IndexFunc(all, func(p Prospect) bool { return !p.Changed.IsZero() })
	shortened := slices.IndexFunc(all, func(p Prospect) bool { return !p.Shortened.IsZero() })
	unpriced := slices.IndexFunc(all, func(p Prospect) bool { return !p.Priced })
	switch left := first.Closes.Sub(now); {
	case !slices.ContainsFunc(all, func(p Prospect) bool { return !p.Finalized }):
		late := AllLate
		if !carries {
			late = TooLate
		}
		return late, fmt.Sprintf("No. Its invoice closed at %s. %s", at, remedy)
	case first.Finalized:
		return SomeLate, fmt.Sprintf("Not all of it. Some of the usage belongs on an invoice that closed at %s. %s", at, remedy)
	case gap >= 0:
		return MaybeUnlined, fmt.Sprintf("Probably not: customer %s %s.", all[gap].Customer, all[gap].Gap.Why())
	case changed >= 0:
		verdict := "Unknown."
		if all[changed].Dropped() {
			verdict = "Probably not."
		}
		return MaybeDropped, fmt.Sprintf("%s %s Once the usage is sent, weir invoices%s shows whether it is missing from "+
			"an invoice.",
			verdict, all[changed].WhyChanged(), onlyCustomer(all))
	case ended >= 0:
		return MaybeUninvoiced, "Unknown. " + all[ended].WhyUninvoiced()
	case left <= 0 && first.Known:
		return MaybeLate, fmt.Sprintf("Maybe not. The invoice was due to close at %s, so the usage may come too late for it. %s",
			at, remedy)
	case left <= 0:
		return MaybeLate, fmt.Sprintf("Unknown: %s an invoice closed at %s. %s", guess, at, remedy)
	case shortened >= 0:
		return MaybeLate, fmt.Sprintf("Unknown: a short billing period of %s ended at %s. If the billing cycle was reset "+
			"then, the invoice is final already. Otherwise it closes at %s. Run weir invoices%s to check now.",
			all[shortened].Customer, units.Time(all[shortened].Shortened), units.Time(all[shortened].Closes), onlyCustomer(all))
	case cut >= 0:
		return MaybeUnsubscribed, fmt.Sprintf("Unknown: the billing period of %s ended early, at %s, and weir knows of no "+
			"later period. Check the subscription at the provider.",
			all[cut].Customer, units.Time(all[cut].Cut))
	case unseen >= 0:
		return MaybeUnlined, fmt.Sprintf("Unknown: weir has seen no subscription of %s yet. With monthly periods, the first "+
			"invoice closes at %s, in %s.", cmp.Or(all[unseen].Customer, "the customer"), at, units.Age(left))
	case unpriced >= 0:
		return MaybeUnlined, fmt.Sprintf("Unknown: weir hasn't seen whether %s has a price for this meter. The first invoice "+
			"closes at %s, in %s.", cmp.Or(all[unpriced].Customer, "the customer"), at, units.Age(left))
	case slices.ContainsFunc(all, func(p Prospect) bool { return !p.Known }):
		return "", fmt.Sprintf("Probably: %s the first invoice closes at %s, in %s.", guess, at, units.Age(left))
	default: // weir stores neither a running trial nor paused collection
		return "", fmt.Sprintf("Yes, unless the subscription is in a trial or its collection is paused. "+
			"The first invoice closes at %s, in %s.", at, units.Age(left))
	}
}

// remedyFor says what becomes of usage that has missed its invoice, and whether a later one may bill it. The commands can
// be repeated.
func remedyFor(all []Prospect, now time.Time) (remedy string, carries bool) {
	writtenOff := true
	for _, c := range all {
		if c.Finalized || !c.Closes.After(now) {
			carries = carries || !c.Stays && !c.WrittenOff
			writtenOff = writtenOff && c.WrittenOff
		}
	}
	switch {
	case carries:
		remedy = "Once the usage is sent, run weir invoices%[1]s to detect it as late. Then weir invoices carry%[1]s " +
			"bills it on a later invoice, unless the setting carry_forward has already done so."
	case writtenOff:
		remedy = "The usage that this invoice lacks was written off. After sending, weir invoices%s shows any difference " +
			"that remains."
	default:
		remedy = "Once the usage is sent, weir invoices%s reports it as late, but weir knows of no later invoice that " +
			"could bill it."
	}
	return fmt.Sprintf(remedy, onlyCustomer(all)), carries
}

// onlyCustomer returns the flag that selects the customer of all the usage, or "" if there are several.
func onlyCustomer(all []Prospect) string {
	customer := all[0].Customer
	if customer == "" || slices.ContainsFunc(all, func(p Prospect) bool { return p.Customer != customer }) {
		return ""
	}
	return " --customer " + sanitize.Argument(customer)
}

// Times has the first and the last time of usage for each account, which is a Used without a time.
type Times map[Used]settle.Span

// Add notes a usage.
func (t Times) Add(u Used) {
	at := u.At
	u.At = time.Time{}
	t[u] = settle.Span{Start: ledger.Earlier(cmp.Or(t[u].Start, at), at), End: ledger.Later(t[u].End, at)}
}

// Extremes returns the first and the last usage of each account. What lies between is as late as they are, at most.
func (t Times) Extremes() (all []Used) {
	for u, span := range t {
		for _, u.At = range slices.CompactFunc([]time.Time{span.Start, span.End}, time.Time.Equal) {
			all = append(all, u)
		}
	}
	return all
}
