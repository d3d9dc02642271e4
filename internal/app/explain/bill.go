package explain

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
)

// tally adds the book up, and names the rest.
func (b *book) tally() (t *tally) {
	if b.aggregate() == "last" {
		t = b.levels()
	} else {
		t = b.amounts()
	}
	t.Steps.add(b.nameless(), t.Sent.Sub(t.Steps.after(t.Total)))
	if unsent := t.Steps.of(Unsent); !b.doubled.IsZero() {
		t.Steps = slices.DeleteFunc(t.Steps, func(s Step) bool { return s.Code == Unsent })
		t.Steps.addFor(Unsent, "weir holds this usage, because two subscriptions or prices would each bill it; "+
			"run weir status to see what to do", unsent)
	}
	t.Steps = t.Steps.worded(b.provider)
	return t
}

// nameless returns the code for a difference that no fact accounts for.
func (b *book) nameless() Code {
	if b.partial {
		return UnreadDatabase
	}
	if b.skipsItems() {
		return UnreadItems
	}
	return Unexplained
}

func (b *book) bill() *Bill {
	t := b.tally()
	bill := &Bill{
		Customer: b.customer, Meter: b.meter, Lane: b.lane, Mode: b.mode, Provider: b.provider, From: b.From, To: b.To, Open: b.To.After(b.now),
		Aggregate: b.aggregate(), Reading: reading(b.aggregate()), Ledger: t.Ledger, Rows: t.rows,
		Dimensions: t.dimensions.list(t.Total), Tenants: t.tenants.list(t.Total), CalendarMonth: !b.Known,
	}
	b.noteProspect(bill)
	if len(b.sources) > 1 || b.partial {
		bill.Databases = t.databases.list(t.Total)
	}
	bill.Days = b.days(t, bill.Level())
	if b.line != nil {
		bill.Invoice = b.invoiced(t)
		bill.Agrees = b.line.Quantity.Equal(t.Total) && b.line.Status != verdict.NotCompared && !b.line.Unsettled && !b.partial && !bill.Has(Unexplained) && !bill.Has(UnreadItems) &&
			!slices.ContainsFunc(b.line.Causes, isNoted)
	}
	bill.Notes, bill.Summary = b.notes(t, bill), bill.summary()
	ended := !bill.Ended.IsZero() && !bill.Total.IsZero() && !bill.allWrittenOff()
	if (bill.NoInvoice != "" || bill.Unseen || ended) && !bill.Free() {
		bill.Notes = slices.Insert(bill.Notes, 0, b.step(bill))
	}
	return bill
}

// noteProspect says in a bill why no invoice may follow. It closes one that reaches the end of its subscription, or
// follows a period that ended early.
func (b *book) noteProspect(bill *Bill) {
	p := b.prospect
	switch ended := p.Ended.UTC().Truncate(time.Minute); {
	case !p.Ended.IsZero() && !ended.After(b.To) && !ended.After(b.now):
		bill.Ended = ended
		bill.PriceRemoved = p.Removed
		bill.Open = false
	case !p.Cut.IsZero() && bill.Open:
		bill.Cut = p.Cut.UTC()
		bill.Open = false
	case p.Gap != nil && p.Gap.Lasts && (bill.Open || p.Gap.Covers):
		bill.NoInvoice = "The customer " + p.Gap.Why() + "."
	case p.Unseen() && bill.CalendarMonth && bill.Open:
		bill.Unseen = true
	}
}

// step says what to do about usage that no invoice awaits.
func (b *book) step(bill *Bill) string {
	text := "What to do: " + b.prospect.Step()
	if bill.Ended.After(b.From) {
		text = "What to do: run weir invoices --customer " + sanitize.Argument(b.customer) +
			" to look for an invoice with this usage. If no invoice has the usage and the customer owes it, " +
			"bill it by hand, unless somebody has done so."
	}
	if slices.ContainsFunc(b.lines, func(l *line) bool { return l.Invoice == "" && l.Unsettled }) {
		text += " For the usage that weir already knows to be unbilled, run weir queue to see your choices."
	}
	return text
}

// days returns the days up to today or to the latest usage, with their hours.
func (b *book) days(t *tally, levels bool) []Day {
	hours := slices.SortedFunc(maps.Keys(t.hours), time.Time.Compare)
	days, level := []Day{}, t.opening
	for at := b.From.Truncate(24 * time.Hour); at.Before(b.To) && (!at.After(b.now) || len(hours) > 0); at = at.Add(24 * time.Hour) {
		day := Day{Day: at, Hours: []Hour{}}
		for ; len(hours) > 0 && hours[0].Before(at.Add(24*time.Hour)); hours = hours[1:] {
			level = t.hours[hours[0]]
			day.Hours, day.Quantity = append(day.Hours, Hour{hours[0], level}), day.Quantity.Add(level)
		}
		if levels {
			day.Quantity = level
		}
		days = append(days, day)
	}
	return days
}

// notes returns what a reader must know besides the figures.
func (b *book) notes(t *tally, bill *Bill) (notes []string) {
	note := func(format string, args ...any) { notes = append(notes, fmt.Sprintf(format, args...)) }
	var unreadable int64
	for _, i := range b.items {
		if i.dimensions == nil && i.fate != Abandoned {
			unreadable += i.count - i.readable
		}
	}
	if unreadable > 0 {
		note("The figures lack %s whose value or time can't be read.", units.Plural(unreadable, "item"))
	}
	if slices.ContainsFunc(b.items, func(i *items) bool { return i.kind == copied }) {
		note("These figures include copies of usage that another lane bills. This destination doesn't invoice the copies.")
	}
	if b.skipsItems() {
		note("This customer has too many items to read, so the figures come from hourly totals. Items that your " +
			"application enqueues itself may be missing until they are confirmed. To read every item, run weir explain " +
			"with --all-items.")
	}
	if t.rebuilt {
		note("weir has removed some of this period's hourly totals, so the figures come from the items that it has sent.")
	}
	if !t.removed.IsZero() {
		note("weir no longer keeps the items for %s of the usage that it has sent. That amount comes from the hourly totals.",
			Number(t.removed))
	} else if b.lostItems() && t.rows == 0 {
		note("weir may have removed items of this period, so the total may be too low.")
	}
	for _, d := range b.sources {
		if t.rows > 0 && d.rowsGone != nil && d.rowsGone.After(b.From) {
			note("The rows of raw usage that were recorded until %s are no longer kept. The totals include them.",
				units.Time(*d.rowsGone))
			break
		}
	}
	for _, l := range b.lines {
		switch {
		case l.Invoice != "" || !l.Start.Before(b.To) || !l.End.After(b.From):
		case !l.Lacks.IsZero():
			outcome := l.shown().Outcome()
			note("Usage of %s %s between %s and %s is on no invoice. %s",
				Number(l.Lacks), b.meter, units.Time(l.Start), units.Time(l.End), outcome)
		case l.Why != "":
			note("Between %s and %s, %s.", units.Time(l.Start), units.Time(l.End), l.Why)
		}
	}
	if b.line == nil {
		return notes
	}
	if b.line.Status == verdict.NotCompared && !bill.Has(NotCompared) && !bill.Has(OldReporter) && !b.foreign(t) {
		note("weir couldn't compare this invoice line with the usage: %s.", b.line.Why)
	}
	for _, c := range b.line.Causes {
		if c.Possible || b.line.Status == verdict.NotCompared {
			note("The invoice may be wrong by up to %s%s.", Number(c.Quantity.Abs()), because(c))
		} else if isNoted(c) {
			note("About this invoice line: %s %s.", Number(c.Quantity.Abs()), c.Why)
		}
	}
	for _, text := range b.line.Notes {
		note("About this invoice line: %s.", text)
	}
	return notes
}

func (b *book) lostItems() bool {
	return slices.ContainsFunc(b.sources, func(d *source) bool { return d.lostItems(b.lane, b.From) })
}
