package settle

import (
	"cmp"
	"slices"
	"time"

	"github.com/shopspring/decimal"
)

// History is what the provider has shown of one customer's meter.
type History struct {
	Meter         string // the provider's id
	Level         bool   // a line bills its latest usage, and not the sum
	Subscriptions []Subscription
	Lines         []Invoiced
	Bare          []Invoiced // the invoice items that show no meter or quantity
	Drafts        []Draft
	Known         Span  // no term that has ended in this time is missing
	Meant         Meant // only Opening needs it; nil if no two prices are
}

// Meant reports whether the seller has said that two prices, each with its subscription, both bill the same usage.
type Meant func(subscriptions, prices [2]string) bool

// Item is a price of a subscription, and its current period.
type Item struct {
	Span
	ID, Price string    // "" if the provider doesn't tell
	Added     time.Time // zero likewise
	Free      bool      // the price is 0
}

// Subscription is the present state of a subscription, and the terms that have ended before.
type Subscription struct {
	ID             string
	Started, Ended time.Time // Ended is zero while it goes on
	Trial, Pause   Span
	Renewed        time.Time // when the period began whose invoice is the next or the last one
	Length         time.Duration
	Periods        []Item    // the current one of each item with a price for the meter
	Added          time.Time // the oldest such item
	Terms          []Term    // of the meter and of all meters, by their end

	Flexible         bool // a change of price may bill the earlier usage
	Eventless        bool // the provider tells of no changes, and may leave out a line without usage
	Uncollected      bool // its coming invoice may be voided or stay a draft
	CollectionPaused bool // on purpose
}

// Invoiced is a line of a finalized invoice.
type Invoiced struct {
	Subscription, Price string
	Span                          // that it accounts for; empty if it only announces a period
	Period              time.Time // when its billing period began
	Fixed               time.Time
	Quantity            decimal.Decimal
	Lacks               decimal.Decimal // its own debt
	Swallowed           decimal.Decimal // by how much its usage is below 0
	Void                bool            // though it was meant to be paid
	Forgiven            bool            // paused collection has given it up; Void is then false
	Interim             bool            // its period went on
}

// Draft is an invoice that isn't finalized.
type Draft struct {
	Span         // from the start of its period to its creation
	Stalled bool // the provider won't finalize it by itself
}

// Usage is an item.
type Usage struct {
	At, Accepted time.Time // Accepted is zero if it wasn't
	Amount       decimal.Decimal
	From         string // names the debt from which it was carried, or is ""
	OfWindow     bool   // weir has counted it from raw usage
	PassedOn     bool   // it was sent after its price was replaced, so the next line's level includes it
}

// Place is where usage stands among a customer's invoices.
type Place struct {
	Term
	Cause  Cause     `json:"cause"`
	Period time.Time `json:"period,omitzero"` // when its billing period began; zero if that is unknown
	Closes time.Time `json:"closes,omitzero"` // when that ends, at the latest
	// Due means that the period's invoice is still to come. If it is Last, it may have no line of the meter.
	Due  bool `json:"due,omitempty"`
	Last bool `json:"-"`

	flexible bool
}

type period struct {
	subscription string
	start        int64
}

func (p *Place) period() period { return period{subscription: p.Subscription, start: p.Period.Unix()} }

func (p *Place) inPeriodOf(other *Place) bool {
	return p.period() == other.period() && !p.Period.IsZero()
}

func (s *Subscription) lasts(at time.Time) bool {
	return !at.Before(s.Started) && (s.Ended.IsZero() || at.Before(s.Ended))
}

func (s *Subscription) free(at time.Time) bool { return s.Trial.Has(at) || s.Pause.Has(at) }

// Charges reports whether the subscription's prices are meant to be paid at a time.
func (s *Subscription) Charges(at time.Time) bool {
	return s.lasts(at) && !s.free(at) && !s.CollectionPaused
}

// MayMatch reports whether two names are the same, or one of them is "" and so unknown.
func MayMatch(a, b string) bool { return a == b || a == "" || b == "" }

// hasLine reports whether a line that may be the subscription's meets a condition.
func (s *Subscription) hasLine(lines []Invoiced, meets func(*Invoiced) bool) bool {
	return slices.ContainsFunc(lines, func(l Invoiced) bool {
		return MayMatch(l.Subscription, s.ID) && meets(&l)
	})
}

// Place returns the place of some usage. That a line is missing says nothing about its cause.
func (h *History) Place(u Usage, now time.Time) Place {
	var void Place
	for i := range h.Lines {
		l := &h.Lines[i]
		if !l.Has(u.At) || l.Interim && u.Accepted.After(l.Fixed) {
			continue
		}
		term := Term{Subscription: l.Subscription, Meter: h.Meter, Price: l.Price, Start: l.Start, End: l.End}
		p := Place{Term: term, Cause: Billed, Period: l.Period, Closes: l.End, flexible: true}
		switch {
		case l.Void:
			p.Cause = Voided
		case l.Forgiven && !l.Interim && u.From != "":
			p.Cause = VoidedCarry
		default:
			return p
		}
		void = p
	}
	found := Place{Cause: Unsubscribed}
	for i := range h.Subscriptions {
		s := &h.Subscriptions[i]
		if !s.lasts(u.At) {
			continue
		}
		switch p := h.placeIn(s, u, now); {
		case p.Cause.rank() > found.Cause.rank():
			found = p
		case p.Cause.Rule().Owed && found.Cause.Rule().Owed: // it is no one subscription's
			found.Cause = found.Cause.and(p.Cause)
			found.Due = found.Due || p.Due
		}
	}
	// After a double sign-up, the seller voids one subscription's invoice, and the other's is still to come.
	billedByOther := found.Cause == Current && !MayMatch(found.Subscription, void.Subscription)
	if void.Cause != "" && found.Cause != Trial && !billedByOther {
		return void
	}
	return found
}

// around returns the terms of a meter, or for "" of all meters, that have ended last before a time and first after it.
// Providers cut their lines by the minute.
func (s *Subscription) around(meter string, at time.Time) (before, own Term) {
	for _, t := range s.Terms {
		switch {
		case t.Meter != meter:
		case minute(t.End).After(at):
			return before, t
		default:
			before = t
		}
	}
	return before, own
}

// pricing is what a subscription's terms say about some time.
type pricing struct {
	Term               // the first that has ended since, if any
	priced        bool // the meter had a price then, as far as weir knows
	known         bool // no event is missing
	everPriced    bool // a term or a line shows that it had a price then or earlier
	endedInPeriod bool // the price was replaced or removed within that time's billing period
	paused        bool
	nextPause     time.Time // when the next pause began, or zero
}

func (h *History) pricing(s *Subscription, at time.Time) pricing {
	before, own := s.around(h.Meter, at)
	p := pricing{Term: own, priced: len(s.Periods) > 0}
	p.everPriced = before.Price != "" || s.hasLine(h.Lines, func(l *Invoiced) bool { return !l.Start.After(at) })
	// Each event names the next price. If that isn't the price that ends next, or holds now, an event is missing.
	fits := (before.Next != "") == p.priced
	if own.Kind != "" {
		p.priced = own.Price != ""
		p.endedInPeriod = p.priced && !at.Before(own.Start)
		fits = before.Next == own.Price
	}
	unclear := slices.ContainsFunc(s.Terms, func(t Term) bool { return t.Kind == UnknownTerm })
	p.known = h.Known.Has(at) && !unclear && (fits || !h.Known.Has(before.End))

	before, own = s.around("", at)
	switch own.Kind {
	case ActiveTerm:
		p.nextPause = own.End
	case PausedTerm:
		p.paused = p.known || before.Kind == ActiveTerm
	default:
		p.paused = s.Pause.Has(at) || before.Kind == ActiveTerm && !s.Renewed.After(before.End)
	}
	return p
}

// placeIn returns the place of usage that no line covers, by one subscription.
func (h *History) placeIn(s *Subscription, u Usage, now time.Time) Place {
	price := h.pricing(s, u.At)
	p, open := h.periodAt(s, u.At, price, now)
	switch {
	case price.known && !price.priced && price.everPriced:
		return Place{Cause: Removed, Closes: p.Closes}
	case price.known && !price.priced:
		return Place{Cause: Unpriced, Closes: p.Closes}
	case !price.known && price.Price == "" && !price.everPriced && h.neverPriced(s, u.At):
		p.Cause = Unpriced
		p.Due = open && s.Flexible // the next invoice may show a price that was removed
		return p
	case price.paused:
		return Place{Cause: Pause}
	case open && price.priced && !price.endedInPeriod:
		p.Cause = Current
		return p
	case s.Trial.Has(u.At) && !s.betweenTrials(price), price.endedInPeriod && price.Kind == TrialTerm:
		p.Cause = Trial
		h.awaitDrafts(s, u.At, &p, now)
		return p
	}

	p.Cause = h.cause(s, u, price)
	draft := h.awaitDrafts(s, u.At, &p, now)
	dropped := price.endedInPeriod && !s.Flexible
	if dropped && (price.Next == "" || open) { // no invoice will bring it
		p.Due = false
		return p
	}
	if !draft.Stalled || p.Cause == Dropped {
		return p
	}
	// While collection is paused, invoices stay drafts on purpose. That gives away nothing that was carried to them.
	if s.CollectionPaused && s.Ended.IsZero() && u.From == "" {
		return Place{Cause: Pause}
	}
	return Place{Term: p.Term, Cause: Drafted, Period: draft.Start, Closes: draft.End, flexible: s.Flexible}
}

// betweenTrials reports whether an event shows that a term within s.Trial was paid. In classic mode that span reaches
// from the first trial's start to the latest one's end.
func (s *Subscription) betweenTrials(price pricing) bool {
	return price.endedInPeriod && price.Kind == PricedTerm && price.Start.After(s.Trial.Start)
}

// inLatestPeriod reports whether a time is in the subscription's current period, or in its last one.
func (s *Subscription) inLatestPeriod(at time.Time) bool { return !at.Before(minute(s.Renewed)) }

// periodAt returns the term and the billing period of a time, as a place without a cause, and whether that period
// still goes on.
func (h *History) periodAt(s *Subscription, at time.Time, price pricing, now time.Time) (p Place, open bool) {
	latest := s.inLatestPeriod(at)
	p = Place{Closes: s.Renewed, flexible: s.Flexible}
	if latest {
		p.Period = minute(s.Renewed)
		p.Closes = cmp.Or(price.nextPause, s.Ended)
	} else if before, _ := s.around(h.Meter, at); minute(before.PeriodEnd).Equal(minute(s.Renewed)) {
		p.Period = before.Start // no line shows it yet
	}
	open = p.Closes.IsZero()

	invoiced := false
	for _, l := range h.Lines { // the line of a later price shows when the period began
		if l.Subscription == s.ID && (Span{Start: l.Period, End: l.Start}).Has(at) {
			p.Period = l.Period
			invoiced = invoiced || !l.End.Before(minute(p.Closes))
		}
	}
	justClosed := now.Sub(p.Closes) < DraftLag
	eventIsLate := price.known && !price.endedInPeriod
	p.Due = open || justClosed && (!invoiced || eventIsLate)
	p.Last = !open && (latest || len(s.Periods) == 0)

	if price.endedInPeriod {
		p.Term = price.Term
		p.Period = price.Start
		p.Closes = earlier(cmp.Or(p.Closes, price.PeriodEnd), price.PeriodEnd)
	}
	p.Subscription = s.ID
	p.Meter = h.Meter
	return p, open
}

// neverPriced reports whether neither an item nor a later line suggests that the subscription had a price at a time.
func (h *History) neverPriced(s *Subscription, at time.Time) bool {
	return (len(s.Periods) == 0 || s.Added.After(at)) &&
		!s.hasLine(h.Lines, func(*Invoiced) bool { return s.Eventless })
}

// awaitDrafts makes a place due while a draft may have its usage. It returns one that has stalled, if any.
func (h *History) awaitDrafts(s *Subscription, at time.Time, p *Place, now time.Time) (stalled Draft) {
	began := later(p.Period, minute(s.Started))
	for _, d := range h.Drafts {
		ofPreviousPeriod := d.Start.Before(began) && d.End.Sub(began) <= DraftLag
		if !d.Has(at) || d.Start.Before(stalled.Start) || ofPreviousPeriod {
			continue
		}
		age := now.Sub(d.End)
		leftByCancellation := d.Stalled && !s.Ended.IsZero() && age > DraftLag
		if age > LongDraft || leftByCancellation {
			stalled = Draft{Span: d.Span, Stalled: true}
		} else {
			p.Due = true
		}
	}
	return stalled
}

// cause returns why usage that may have had a price has no line. The first case that fits holds.
func (h *History) cause(s *Subscription, u Usage, price pricing) Cause {
	cancelled := s.inLatestPeriod(u.At) && !s.Ended.IsZero() // in the usage's period
	inMinuteOfCancellation := s.hasLine(h.Lines, func(l *Invoiced) bool {
		return l.End.Equal(minute(u.At)) && l.End.Equal(minute(s.Ended))
	})
	itemAtChange := s.Flexible && s.hasLine(h.Bare, func(l *Invoiced) bool { return l.End.Equal(minute(price.End)) })
	itemLater := s.Flexible && s.hasLine(h.Bare, func(l *Invoiced) bool { return l.Fixed.After(u.At) })
	sentBeforeChange := Span{Start: s.Started, End: minute(price.End)}.Has(u.Accepted)
	invoicedLater := s.hasLine(h.Lines, func(l *Invoiced) bool { return l.End.After(u.At) && !l.Interim })
	thresholdInTerm := s.hasLine(h.Lines, func(l *Invoiced) bool {
		return l.Interim && Span{Start: price.Start, End: price.End}.Has(l.End)
	})
	switch {
	case inMinuteOfCancellation:
		return Unshown
	case s.Eventless && !price.everPriced && h.cameAfterInvoice(s, u):
		// The invoice has left out a line without usage. After an earlier line, a removed price would look the same.
		return Late
	case s.Eventless:
		return Unrated
	case !price.known, !price.endedInPeriod && !cancelled:
		return Unknown
	case itemAtChange && sentBeforeChange:
		return InItem
	case itemAtChange:
		return Unshown
	case price.endedInPeriod && itemLater:
		return Itemized
	case price.OtherFormula:
		return OtherFormula
	case cancelled && !invoicedLater:
		return Uninvoiced
	case s.Flexible, price.Next == "":
		return Unprorated
	case thresholdInTerm:
		return Interim
	default:
		return Dropped
	}
}

func (h *History) cameAfterInvoice(s *Subscription, u Usage) bool {
	return u.Accepted.Sub(u.At) > s.Length ||
		s.hasLine(h.Lines, func(l *Invoiced) bool { return u.Accepted.After(l.Start) })
}

// Exempts reports whether a time is in a trial or a pause of any subscription, with or without a price.
func (h *History) Exempts(at time.Time) bool {
	return slices.ContainsFunc(h.Subscriptions, func(s Subscription) bool {
		return s.lasts(at) && (s.Trial.Has(at) || h.pricing(&s, at).paused)
	})
}
