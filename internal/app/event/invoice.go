package event

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/explain"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/prospect"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// place finds the event's invoice, and the last reasons against a refund.
func (e *Event) place(ctx context.Context) error {
	if e.Standing == "" {
		if err := e.findInvoice(ctx); err != nil {
			return err
		}
	}
	if e.Quantity.IsNegative() {
		e.refuse("The event is negative, so it is a correction itself.")
	} else if e.Quantity.IsZero() {
		e.refuse("The event has billed nothing.")
	}
	if e.IsRefunded() {
		e.NoRefund = ""
	}
	return nil
}

func (e *Event) findInvoice(ctx context.Context) error {
	provider := e.db.Settings.Promises(e.account.Lane)
	if !provider.Bills() {
		e.stand(Unbilled, "The event's usage goes to the lane "+e.account.Lane+", whose invoices weir doesn't read.")
		return nil
	}
	line, err := explain.LineOf(ctx, e.db.First(), e.account, provider.Aliases, e.At, e.reached)
	if err != nil {
		return err
	}
	if e.record != nil {
		e.judgeFormula(line.Formula)
	}
	used := prospect.Used{Lane: e.account.Lane, Customer: e.Customer, Meter: e.account.Meter, Tenant: e.Tenant, At: e.At}
	p, err := e.db.Prospect(ctx, used)
	if err != nil {
		return err
	}
	now := time.Now()
	if line.Invoice != "" {
		e.standOn(line)
	} else {
		e.standBefore(p, now)
	}
	e.judgeAge(provider, now)
	if e.Standing == Open {
		return nil
	}
	used.At = now
	next, err := e.db.Prospect(ctx, used)
	e.stays = p.Stays || next.Unsubscribed
	e.mayStay = next.Gap != nil || !next.Cut.IsZero()
	return err
}

// standOn words the standing of an event whose period has a final invoice.
func (e *Event) standOn(line explain.Line) {
	e.Invoice = line.Invoice
	e.end = line.End
	more := "`weir explain " + sanitize.Argument(line.Invoice) + "`"
	if line.Missed {
		e.stand(Late, fmt.Sprintf("The event is from the period of invoice %s (%s), but came after that invoice was finalized. "+
			"%s says whether such usage was billed later.", line.Invoice, line.Period, more))
		return
	}
	e.stand(Invoiced, fmt.Sprintf("The event is on invoice %s (%s), which is final.", line.Invoice, line.Period))
	if line.Lacks.IsPositive() {
		e.Notes = append(e.Notes, fmt.Sprintf("That invoice lacks %s that were used in its period, and this event may be "+
			"among them. %s says why.", e.Amount(line.Lacks), more))
	}
}

// standBefore words the standing of an event for which weir has read no invoice.
func (e *Event) standBefore(p prospect.Prospect, now time.Time) {
	e.end = p.Closes
	switch {
	case p.Unbilled():
		e.stand(Unbilled, "The event is on no invoice. "+whyUnbilled(p))
	case !p.Closes.After(now):
		e.stand(Closing, fmt.Sprintf("The event's invoice is probably final, but weir hasn't read it yet. "+
			"`weir invoices --customer %s` reads it now.", sanitize.Argument(e.Customer)))
	case p.Unseen():
		e.stand(Open, "The event is on no invoice yet, and weir has seen no subscription of "+e.Customer+" so far.")
	case p.Known:
		e.stand(Open, fmt.Sprintf("The event goes on the next invoice of %s, which closes at %s.", e.Customer, units.Time(p.Closes)))
	default:
		e.stand(Open, "The event goes on the next invoice of "+e.Customer+". weir doesn't know yet when that invoice closes.")
	}
}

func whyUnbilled(p prospect.Prospect) string {
	if p.Unsubscribed {
		return p.Ending() + "."
	}
	return fmt.Sprintf("Customer %s %s.", p.Customer, p.Gap.Why())
}

// judgeFormula notes what the formula of an outbox row's meter means for a refund. It is "" if no invoice has shown it.
func (e *Event) judgeFormula(formula ledger.Formula) {
	e.isSum = formula == ledger.Sum
	if formula == ledger.Count || formula == ledger.Last {
		e.refuse(e.noSum())
	}
}

func (e *Event) noSum() string {
	provider := e.db.Settings.Provider(e.account.Lane)
	return fmt.Sprintf("The meter %s at %s doesn't add up values, so a negative event would take nothing back. "+
		"Give the customer a credit in %[2]s instead.", e.account.Meter, provider)
}

// Outlook says where a refund goes.
func (e *Event) Outlook() string {
	amount := e.Amount(e.Left())
	switch e.Standing {
	case Open:
		return fmt.Sprintf("The refund takes %s off the next invoice of %s.", amount, e.Who())
	case Invoiced:
		return fmt.Sprintf("Invoice %s doesn't change. %s", e.Invoice, e.credit(amount))
	case Late:
		return "The refund cancels the event, unless a later invoice has billed the event. If one has, " + lowerFirst(e.credit(amount))
	case Closing:
		return "If the invoice is still a draft, the refund lowers it. Otherwise " + lowerFirst(e.credit(amount))
	}
	return "The refund cancels the event, so that its " + amount + " aren't billed later."
}

// credit says what becomes of a refund that has missed its invoice.
func (e *Event) credit(amount string) string {
	const where = "`weir invoices late` and the console's queue"
	lane, meter := e.account.Lane, e.account.Meter
	provider := e.db.Settings.Provider(lane)
	_, hasLimit := lanes.WriteOffLimits(e.db.Settings, lane)[meter]
	byPolicy := hasLimit && slices.Contains(lanes.CarriedForward(e.db.Settings, lane), meter)
	switch {
	case e.stays:
		return fmt.Sprintf("No later invoice of %s can be lowered by the refund, so you have to pay the %s back in %s. "+
			"After weir's next comparison of invoices, %s show the amount.", e.Who(), amount, provider, where)
	case e.mayStay:
		return fmt.Sprintf("The subscription of %s may have ended. If it has, you have to pay the %s back in %s. "+
			"If it hasn't, the refund can lower the next invoice. After weir's next comparison of invoices, %s show what is "+
			"left to do.", e.Who(), amount, provider, where)
	case byPolicy:
		return fmt.Sprintf("Relays credit the %s on the next invoice of %s. If no invoice can be lowered by the whole amount, "+
			"%s ask you to pay the rest back in %s.", amount, e.Who(), where, provider)
	}
	return fmt.Sprintf("The refund waits for your decision, because the meter lacks the setting `carry_forward` or "+
		"`write_off_up_to`. After weir's next comparison of invoices, %s offer two choices: credit the %s on the next "+
		"invoice of %s, or record that you have paid them back in %s.",
		where, amount, e.Who(), provider)
}

func lowerFirst(sentence string) string { return strings.ToLower(sentence[:1]) + sentence[1:] }
