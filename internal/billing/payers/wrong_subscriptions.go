package payers

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/machine"
)

// This file describes subscriptions that bill usage twice, or not at all.

const (
	// TwoSubscriptions is the reason under which weir usage settle dismisses a problem of Doubled.
	TwoSubscriptions = "two_subscriptions"

	doubledNamed = 20
	othersToo    = ". Other customers are in the same situation"
)

// withoutAmount returns a case that is due, although no usage is known to wait.
func withoutAmount(p problem.Case) problem.Case {
	p.Unbilled = false
	return p.As(problem.Ticket)
}

// Doubled returns a problem for each of the first customers who have got a second subscription or price on one meter,
// and one note for each kind that needs no answer. It leaves out what somebody has dismissed.
func Doubled(ctx context.Context, db machine.DB, s periods.State) (all []problem.Case, _ error) {
	overlaps, err := s.OpenOverlaps(ctx, db)
	describe := func(o periods.Overlap) {
		o, uncounted := CountHeld(ctx, db, s, o) // if that fails, the round's amounts have to do
		err = cmp.Or(err, uncounted)
		all = append(all, DoubledWarning(s.Lane, o))
	}
	doubled := slices.DeleteFunc(slices.Clone(overlaps), func(o periods.Overlap) bool { return !o.NeedsAnswer() })
	for _, o := range doubled[:min(len(doubled), doubledNamed)] {
		describe(o)
	}
	if rest := len(doubled) - doubledNamed; rest > 0 {
		p := Doubling.New("resolve the customers that are listed; weir then lists the next ones",
			"%d customers have two subscriptions or prices on one meter, and only the first %d are listed",
			len(doubled), doubledNamed)
		all = append(all, withoutAmount(p).In(s.Lane))
	}
	notes := map[periods.SpareReason]int{} // where each is in all
	for _, o := range overlaps {
		switch i, named := notes[o.Spare.Why]; {
		case o.NeedsAnswer():
		case !named:
			notes[o.Spare.Why] = len(all)
			describe(o)
		case !strings.HasSuffix(all[i].Text, othersToo):
			all[i].Text += othersToo
		}
	}
	return all, err
}

// DoubledWarning describes an overlap. It fails weir doctor once there is usage that would be billed twice.
func DoubledWarning(lane string, o periods.Overlap) problem.Case {
	dismiss := fmt.Sprintf("weir usage settle --why %s --customer %s --dismiss", TwoSubscriptions, sanitize.Argument(o.Customer))
	subject := problem.Subject{Lane: lane, Meter: o.Meters[0], Customer: o.Customer}
	if o.OnePlan {
		p := Doubling.New(
			"if your plan is meant to have both prices, run `"+dismiss+
				" --all-customers` once, and weir accepts invoices with both. Otherwise remove one price",
			"customer %s has two prices for %s in one subscription, and each bills all of the usage",
			o.Customer, strings.Join(o.Meters, ", "))
		p.Subject = subject
		return p.As(problem.Note)
	}
	if !o.NeedsAnswer() {
		p := spareNote(o, dismiss)
		p.Subject = subject
		return p.As(problem.Note)
	}
	has := "the subscriptions " + strings.Join(o.Subscriptions, " and ")
	if o.Contracts {
		has = "the contracts " + strings.Join(o.Subscriptions, " and ")
	}
	if len(o.Subscriptions) == 1 {
		has = "two prices in the subscription " + o.Subscriptions[0]
	}
	p := Doubling.New(
		doubledRemedy(o)+". If instead both prices are meant to bill the usage, confirm that with this command "+
			"(add `--all-customers` for all customers with these prices): `"+dismiss+"`",
		"customer %s has %s for %s, so it would pay twice for the same usage%s",
		o.Customer, has, strings.Join(o.Meters, ", "), doubledAmounts(o))
	p.Subject = subject
	p.Since = &o.Since
	p.By = &o.Ends
	p.Offer(problem.Decision{Args: problem.Args{"customer": o.Customer}})
	if i := slices.IndexFunc(o.Doubled, func(d periods.Doubled) bool { return !d.Waiting.IsZero() }); i >= 0 {
		p.Meter = o.Doubled[i].Meter
		p.Amount = o.Doubled[i].Waiting.String()
		return p
	}
	if slices.ContainsFunc(o.Doubled, func(d periods.Doubled) bool { return !d.None() }) {
		return withoutAmount(p)
	}
	return p.As(problem.Warning)
}

// spareNote describes an overlap with a subscription that is unpaid, or that runs out by itself.
func spareNote(o periods.Overlap, dismiss string) problem.Case {
	meters := strings.Join(o.Meters, ", ")
	if o.Spare.Why == periods.Unpaid {
		return Doubling.New(
			"cancel the unpaid subscription, "+o.Spare.Subscription+", in Stripe without `invoice_now`, "+
				"and don't finalize its draft invoices. Otherwise both subscriptions bill the same usage once the unpaid "+
				"one is paid",
			"customer %s has two subscriptions for %s. One is unpaid, so for now only the other one bills the usage",
			o.Customer, meters)
	}
	return Doubling.New(
		"no action is needed, unless both subscriptions are meant to bill that usage. In that case, "+
			"run this before the old one ends: `"+dismiss+"`",
		"customer %s has two subscriptions for %s, and the old one, %s, is about to end. After that, "+
			"only the new subscription bills the usage since the new one began%s",
		o.Customer, meters, o.Spare.Subscription, doubledAmounts(o))
}

// doubledRemedy says how to end an overlap that is a mistake.
func doubledRemedy(o periods.Overlap) string {
	subscriptions, prices := newcomers(o)
	if o.Contracts {
		return "archive the newer contract, " + strings.Join(subscriptions, " and ") +
			", in Metronome, and void any of its invoices that bill the same usage. Relays then send the held " +
			"usage. To keep the newer contract instead, end the older one at the newer one's start. " +
			"To divide the usage between them, give each contract a usage filter from that start on"
	}
	if prices != nil {
		return "remove the newer price, " + strings.Join(prices, " and ") +
			", in Stripe at once, without proration. Relays then send the held usage. " +
			"If you meant to change the price, afterwards put the new price on the remaining subscription item"
	}
	if spare := o.Spare.Subscription; spare != "" {
		state := "ending"
		if o.Spare.Why == periods.Overdue {
			state = "unpaid"
		}
		return "cancel the subscription that is " + state + ", " + spare + ", in Stripe at once, " +
			"without `invoice_now` or proration, and void any of its invoices that bill the same usage. " +
			"Relays then send the held usage. If only the cancelled subscription covered the earlier usage, weir reports that usage " +
			"within about a day, " +
			"and you bill it with `weir invoices carry`"
	}
	return "cancel the newer subscription, " + strings.Join(subscriptions, " and ") +
		", in Stripe at once, without `invoice_now` or proration, " +
		"and void any of its invoices that bill the same usage. Relays then send the held usage. " +
		"If you cancel the older subscription in that way instead, its earlier usage is left unbilled: weir reports that " +
		"usage within about a day, and you bill it with `weir invoices carry`"
}

// newcomers returns the later subscriptions, and the prices that were added to one which already billed their meter.
func newcomers(o periods.Overlap) (subscriptions, prices []string) {
	for _, d := range o.Doubled {
		for _, n := range d.Newer {
			if n.Price != "" {
				prices = append(prices, n.Price)
			} else if !slices.Contains(subscriptions, n.Subscription) {
				subscriptions = append(subscriptions, n.Subscription)
			}
		}
	}
	return subscriptions, prices
}

func doubledAmounts(o periods.Overlap) (text string) {
	for _, d := range o.Doubled {
		if !d.Sent.IsZero() {
			text += fmt.Sprintf(". %s of %s was already sent, and counts at both prices",
				units.Thousands(fmt.Sprint(d.Sent)), d.Meter)
		}
		if !d.Waiting.IsZero() {
			text += fmt.Sprintf(". %s of %s is held back", units.Thousands(fmt.Sprint(d.Waiting)), d.Meter)
		}
	}
	if o.Holds {
		text += ". weir isn't sending this customer's further usage of the meter for now"
	}
	return text
}

// Replaced returns a problem for each meter that was replaced, while subscriptions have a price only on the old one. No
// answer about free usage ends it: such a price was meant to bill.
func Replaced(s periods.State) (all []problem.Case) {
	for _, r := range s.Replaced {
		whom := "customer " + r.First[0] + " has"
		if r.Customers > 1 {
			whom = fmt.Sprintf("%d customers, such as %s, have", r.Customers, strings.Join(r.First, ", "))
		}
		p := meterReplaced.New(
			"create a price on the meter "+r.NewID+", add it to each of these subscriptions, and remove the old price only "+
				"after the current period is invoiced. weir then reports the usage that this invoice lacks, "+
				"and `weir invoices carry` bills it on the next one",
			"the meter of %s was deactivated and created again, but %s a price only on the old meter, which bills no new usage",
			r.Meter, whom)
		p.Subject = problem.Subject{Lane: s.Lane, Meter: r.Meter}
		if r.Customers == 1 {
			p.Customer = r.First[0]
		}
		if amount := r.Sent.Add(r.Waiting); amount.IsPositive() {
			p.Text += fmt.Sprintf(". So far, %s units of the current billing period aren't billed", amount)
			p.Amount = amount.String()
		} else {
			p = withoutAmount(p)
		}
		p.Since = &r.Since
		p.By = &r.Ends
		all = append(all, p)
	}
	return all
}
