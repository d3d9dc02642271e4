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
	othersToo    = "; other customers have such prices too"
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
		p := Doubling.New("settle the customers that are named, and the next ones will be",
			"%d customers have two subscriptions or prices on one meter, and only %d are named", len(doubled), doubledNamed)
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
			"if that is your plan, run `"+dismiss+" --all-customers` once, and weir accepts such invoices; otherwise remove one price",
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
		doubledRemedy(o)+"; if both are meant to bill it, say so, with `--all-customers` for all who have these prices: `"+dismiss+"`",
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
			"cancel the unpaid one, "+o.Spare.Subscription+", in Stripe without `invoice_now`, and don't finalize its drafts: "+
				"if it is paid again, both bill the same usage",
			"customer %s has an unpaid subscription for %s beside another, which gets all of the usage", o.Customer, meters)
	}
	return Doubling.New(
		"nothing, unless both are meant to bill that usage; then say so before it ends: `"+dismiss+"`",
		"customer %s has a subscription for %s that is ending, %s, beside a newer one; once it has ended, only the newer one "+
			"bills the usage since its start%s", o.Customer, meters, o.Spare.Subscription, doubledAmounts(o))
}

// doubledRemedy says how to end an overlap that is a mistake.
func doubledRemedy(o periods.Overlap) string {
	subscriptions, prices := newcomers(o)
	if o.Contracts {
		return "archive the newer contract, " + strings.Join(subscriptions, " and ") + ", in Metronome, and void any invoice " +
			"of it that has the same usage; relays then send what waits by themselves; if the older one has to go instead, " +
			"set its end to the start of the newer one; to divide the usage, give each a usage filter from that start on"
	}
	if prices != nil {
		return "remove the newer price, " + strings.Join(prices, " and ") + ", in Stripe at once, without proration; " +
			"relays then send what waits by themselves; to change the price after that, put the new one on the item that is left"
	}
	if spare := o.Spare.Subscription; spare != "" {
		state := "ending"
		if o.Spare.Why == periods.Overdue {
			state = "unpaid"
		}
		return "cancel the one that is " + state + ", " + spare + ", in Stripe at once, without `invoice_now` or proration, and " +
			"void any invoice of it that has the same usage; relays then send what waits by themselves; if only that one " +
			"has the earlier usage, bill it with `weir invoices carry` once weir names it, within a day or so"
	}
	return "cancel the newer one, " + strings.Join(subscriptions, " and ") + ", in Stripe at once, without `invoice_now` or " +
		"proration, and void any invoice of it that has the same usage; relays then send what waits by themselves; " +
		"only the older one has the earlier usage, so if that one has to go instead, cancel it in the same way, and " +
		"bill that usage with `weir invoices carry` once weir names it, within a day or so"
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
			text += fmt.Sprintf("; %s of %s is already on both", units.Thousands(fmt.Sprint(d.Sent)), d.Meter)
		}
		if !d.Waiting.IsZero() {
			text += fmt.Sprintf("; %s of %s waits", units.Thousands(fmt.Sprint(d.Waiting)), d.Meter)
		}
	}
	if o.Holds {
		text += "; weir holds further usage"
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
				"after the period's invoice; weir then names what that invoice lacks, and `weir invoices carry` bills it on the next",
			"the meter of %s was deactivated and created again, but %s a price only on the old one, which bills no new usage",
			r.Meter, whom)
		p.Subject = problem.Subject{Lane: s.Lane, Meter: r.Meter}
		if r.Customers == 1 {
			p.Customer = r.First[0]
		}
		if amount := r.Sent.Add(r.Waiting); amount.IsPositive() {
			p.Text += fmt.Sprintf("; so far, the running period lacks %s", amount)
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
