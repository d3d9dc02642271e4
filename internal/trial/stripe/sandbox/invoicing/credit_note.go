package invoicing

import (
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

// AddCreditNote credits cents of an open or paid invoice. An open one that has nothing left to pay becomes paid.
func (b *Books) AddCreditNote(in *Invoice, cents int64) (*CreditNote, *metering.Problem) {
	left := in.total() - in.CreditedBefore - in.CreditedAfter
	switch {
	case in.Status == Draft || in.Status == Void:
		return nil, refuse("invoice", "The invoice %s is %s, so it can't get a credit note.", in.ID, in.Status)
	case cents <= 0 || cents > left:
		return nil, refuse("amount", "The amount must be positive, and at most the %d that isn't credited yet.", left)
	}
	note := &CreditNote{
		ID: newID("cn"), Invoice: in.ID, Customer: in.Customer, Currency: in.Currency,
		Amount: cents, AfterPayment: in.Status == Paid, Created: b.now,
	}
	b.tell(Event{Type: "credit_note.created", CreditNote: note})
	if note.AfterPayment {
		in.CreditedAfter += cents
		return note, nil
	}
	in.CreditedBefore += cents
	if cents == left {
		b.Move(in, Paid)
	}
	return note, nil
}

// total returns the invoice's cents after discounts.
func (in *Invoice) total() (cents int64) {
	for i, discounts := range in.Discounted() {
		cents += in.Lines[i].Amount
		for _, taken := range discounts {
			cents -= taken
		}
	}
	return cents
}
