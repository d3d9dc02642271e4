package invoicing

import (
	"fmt"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

// invoice returns an invoice for the period until now, with the pending invoice items. It isn't a draft yet.
func (b *Books) invoice(s *Subscription, reason string, charges []charge) *Invoice {
	in := &Invoice{
		ID: newID("in"), Customer: s.Customer, Subscription: s.ID, Currency: s.Items[0].Price.Currency, Reason: reason,
		SendInvoice: s.SendInvoice, Created: b.now, Start: s.Start, End: b.now,
		charges: slices.Concat(b.pending[s.Customer], s.pending, charges),
	}
	in.Discounts = b.useDiscounts(s)
	s.invoiced = b.InvoiceItems(s)
	s.pending = nil
	delete(b.pending, s.Customer)
	return in
}

func (b *Books) countCharges(in *Invoice) {
	for i, c := range in.charges {
		if c.counts {
			in.charges[i].quantity = b.count(in.Customer, c)
		}
	}
}

func (b *Books) draft(in *Invoice) {
	s, _ := b.Subscription(in.Subscription) // none is ever removed
	b.countCharges(in)
	in.Status, in.Lines, s.LatestInvoice = Draft, b.lines(in), in.ID
	if b.Grace > 0 && !s.keepsDrafts() {
		in.Finalizes = b.now.Add(b.Grace.Truncate(time.Second))
		b.schedule(&step{at: in.Finalizes, kind: finalizing, do: func() {
			if !in.Finalizes.IsZero() {
				b.collect(in)
			}
		}})
	}
	b.Invoices = append(b.Invoices, in)
	s.invoices = append(s.invoices, in)
	b.tellInvoice("created", in)
}

// issue creates the draft now. If the invoice is charged automatically, it gets no grace.
func (b *Books) issue(in *Invoice) {
	if b.draft(in); !in.SendInvoice && !in.Finalizes.IsZero() {
		b.collect(in)
	}
}

// collect finalizes a draft, and does what the subscription says about payment.
func (b *Books) collect(in *Invoice) {
	s, _ := b.Subscription(in.Subscription)
	if s.keepsDrafts() {
		in.Finalizes = time.Time{}
		return
	}
	b.Move(in, Open)
	switch {
	case s.Pause.Behavior == "void":
		b.Move(in, Void)
	case s.Pause.Behavior == "mark_uncollectible":
		b.Move(in, Uncollectible)
	case b.declines(s, in):
		if s.Status == Active {
			s.declined = b.now
			b.setStatus(s, PastDue)
		}
	case !in.SendInvoice:
		b.Move(in, Paid)
	}
}

// Move gives an invoice another status. Open finalizes a draft.
func (b *Books) Move(in *Invoice, to string) *metering.Problem {
	due := in.Status == Open || in.Status == Uncollectible
	var event string
	switch {
	case to == Open && in.Status == Draft:
		for i, c := range in.charges {
			if c.recounts {
				in.charges[i].quantity = b.count(in.Customer, c)
			}
		}
		event, in.Lines, in.FinalizedAt, in.Finalizes = "finalized", b.lines(in), b.now, time.Time{}
	case to == Paid && in.Status == Draft:
		b.Move(in, Open)
		fallthrough
	case to == Paid && due:
		event, in.PaidAt = "paid", b.now
	case to == Void && due:
		event, in.VoidedAt = "voided", b.now
	case to == Uncollectible && in.Status == Open:
		event, in.UncollectibleAt = "marked_uncollectible", b.now
	default:
		return refuse("", "The invoice %s is %s, so it can't become %s.", in.ID, in.Status, to)
	}
	in.Status = to
	b.tellInvoice(event, in)
	if to == Paid || to == Void {
		b.endPendingUpdate(in)
	}
	if to == Paid {
		b.notePayment(b.byID[in.Subscription])
	}
	return nil
}

// count returns the usage of a charge that the ledger has processed by now. A negative total bills 0.
func (b *Books) count(customer string, c charge) decimal.Decimal {
	if !c.counts {
		return decimal.Zero
	}
	sums, missing := b.world.Summaries(c.price.Meter, customer, b.cut(c.start), b.cut(c.end), 0, b.exact)
	if missing != nil { // meters and customers are never removed
		panic("invoicing: " + missing.Message)
	}
	return decimal.Max(sums[0].Value, decimal.Zero)
}

// lines returns the lines of an invoice's charges.
func (b *Books) lines(in *Invoice) (lines []Line) {
	for i, c := range in.charges {
		l := Line{Item: c.item, InvoiceItem: c.invoiceItem, Price: c.price, Proration: c.prorated.Valid, Start: c.start, End: c.end}
		l.Date = c.end
		if c.prorated.Valid {
			l.Date = c.start
		}
		if c.removed != "" && b.RemovedUnderItem {
			l.Item = c.removed
		}
		l.Proration = l.Proration || c.removed != "" && b.RemovedIsProration
		if !c.shownStart.IsZero() {
			l.Start = c.shownStart
		}
		if c.price.Meter != "" {
			l.Start, l.End = l.Start.Truncate(time.Minute), l.End.Truncate(time.Minute)
		}
		first := len(lines)
		add := func(quantity decimal.NullDecimal, cents decimal.Decimal) {
			l.ID, l.Quantity = fmt.Sprintf("il_%s%dx%d", in.ID[len("in_"):], i, len(lines)-first), quantity
			if !c.free {
				l.Amount = cents.Round(0).IntPart()
			}
			lines = append(lines, l)
		}
		owed := c.price.cost(c.quantity)
		if c.billed.IsPositive() {
			owed = owed.Sub(c.price.cost(c.billed))
		}
		switch {
		case c.prorated.Valid:
			add(decimal.NewNullDecimal(c.quantity), c.prorated.Decimal)
		case c.removed != "" && b.BareInvoiceItems:
			l.Price, l.Start, l.End = nil, c.end, c.end
			add(decimal.NewNullDecimal(decimal.NewFromInt(1)), owed)
		case c.billed.IsPositive() && b.ThresholdRemainders:
			add(decimal.NewNullDecimal(decimal.Max(c.quantity.Sub(c.billed), decimal.Zero)), decimal.Max(owed, decimal.Zero))
		default:
			for _, s := range c.price.split(c.quantity, b.TransformedQuantity) {
				add(decimal.NewNullDecimal(s.quantity), s.amount)
			}
			if c.billed.IsPositive() {
				add(decimal.NullDecimal{}, c.price.cost(c.billed).Neg())
			}
		}
	}
	return lines
}

// FinalizeDrafts finalizes all drafts but those that their subscription keeps.
func (b *Books) FinalizeDrafts() {
	for _, in := range b.Invoices {
		if in.Status == Draft {
			b.collect(in)
		}
	}
}

// declines reports whether charging an invoice fails.
func (b *Books) declines(s *Subscription, in *Invoice) bool {
	var total int64
	for _, l := range b.lines(in) {
		total += l.Amount
	}
	return total > 0 && !s.SendInvoice && (s.PaymentMethod == Declined || s.AwaitsPayment && in.Reason == reasonCreate)
}

// Pending returns the invoice items that wait for a subscription's next invoice.
func (b *Books) Pending(s *Subscription) []Line {
	lines := b.lines(&Invoice{ID: "in_", charges: s.pending})
	return slices.CompactFunc(lines, func(a, b Line) bool { return a.InvoiceItem == b.InvoiceItem })
}

// InvoiceItems returns all that the changes of a subscription have created.
func (b *Books) InvoiceItems(s *Subscription) []Line { return slices.Concat(s.invoiced, b.Pending(s)) }
