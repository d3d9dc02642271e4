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
	MaybeUnsubscribed: {rank: 1, provided: "the subscription goes on"},
	MaybeUninvoiced:   {rank: 1, provided: "a last invoice follows"},
	MaybeDropped:      {rank: 1, provided: "a later invoice takes usage from before the change of price"},
	MaybeUnlined:      {rank: 1, provided: "the customer has got a subscription with a price"},
	SomeLate:          {rank: 2, bills: "not bill all of it yet", because: "an invoice is closed"},
	SomeUnsubscribed:  {rank: 2, bills: "not bill all of it", because: "a subscription has ended"},
	SomeUnlined:       {rank: 2, bills: "not bill all of it", because: "no invoice awaits a part"},
	AllLate:           {rank: 3, bills: "bill nothing yet", because: "the invoice is closed"},
	TooLate:           {rank: 4, bills: "bill nothing", because: "the invoice is closed"},
	AllUnsubscribed:   {rank: 4, bills: "bill nothing", because: "the subscription has ended"},
	AllUnlined:        {rank: 4, bills: "bill nothing", because: "no invoice awaits it"},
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
			why = p.Ending() + ", and weir knows of no later one."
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
			return part, "Not for all. " + why
		}
	}
	first := slices.MinFunc(all, func(a, b Prospect) int { return a.Closes.Compare(b.Closes) })
	if i := slices.IndexFunc(all, finalized); i >= 0 {
		first = all[i]
	}
	at := moment(first.Closes)
	remedy, carries := remedyFor(all, now)
	const guess = "weir doesn't know the billing period. If that is a month,"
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
		return SomeLate, fmt.Sprintf("Not for all. An invoice closed at %s without its part. %s", at, remedy)
	case gap >= 0:
		return MaybeUnlined, fmt.Sprintf("Probably not: customer %s %s.", all[gap].Customer, all[gap].Gap.Why())
	case changed >= 0:
		verdict := "Unknown."
		if all[changed].Dropped() {
			verdict = "Probably not."
		}
		return MaybeDropped, fmt.Sprintf("%s %s Once it is sent, weir invoices%s shows whether an invoice lacks it.",
			verdict, all[changed].WhyChanged(), onlyCustomer(all))
	case ended >= 0:
		return MaybeUninvoiced, "Unknown. " + all[ended].WhyUninvoiced()
	case left <= 0 && first.Known:
		return MaybeLate, fmt.Sprintf("Maybe not. An invoice was to close at %s, and may lack it. %s", at, remedy)
	case left <= 0:
		return MaybeLate, fmt.Sprintf("Unknown: %s an invoice closed at %s. %s", guess, at, remedy)
	case shortened >= 0:
		return MaybeLate, fmt.Sprintf("Unknown: a short period of %s ended at %s. If its billing cycle was reset then, the invoice "+
			"is final already, and otherwise it closes at %s. weir invoices%s reads it now.",
			all[shortened].Customer, moment(all[shortened].Shortened), moment(all[shortened].Closes), onlyCustomer(all))
	case cut >= 0:
		return MaybeUnsubscribed, fmt.Sprintf("Unknown: the period of %s ended early, at %s, and weir knows of no later one.",
			all[cut].Customer, moment(all[cut].Cut))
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

func moment(t time.Time) string { return t.UTC().Format(time.RFC3339) }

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
		remedy = "Once it is sent, weir invoices%[1]s finds it, and weir invoices carry%[1]s bills it on a later invoice, " +
			"unless carry_forward has done so."
	case writtenOff:
		remedy = "Its line is written off. Once it is sent, weir invoices%s shows any rest."
	default:
		remedy = "Once it is sent, weir invoices%s finds it, but weir knows of no later invoice that could bill it."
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
