package frommetronome

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
)

// filterJSON is the time in which a contract takes only the usage with certain values of a property.
type filterJSON struct {
	Start time.Time `json:"starting_at"`
	End   time.Time `json:"ending_before"` // zero if it goes on

	Key    string   `json:"group_key"`
	Values []string `json:"group_values"`
}

// filterAt returns the contract's filter at a time.
func (c contractJSON) filterAt(at time.Time) (filterJSON, bool) {
	for _, f := range c.Filters {
		if !f.Start.After(at) && (f.End.IsZero() || f.End.After(at)) {
			return f, true
		}
	}
	return filterJSON{}, false
}

// hasOwnPart reports whether some of the other contracts run in a period of c, and filters keep each one's usage apart
// from c's, from the time on at which both bill.
func (c contractJSON) hasOwnPart(others []contractJSON, begins, ends time.Time) (apart bool) {
	period := contractJSON{ID: c.ID, Start: begins, End: ends}
	for _, o := range others {
		if !period.overlaps(o) {
			continue
		}
		from := slices.MaxFunc([]time.Time{begins, o.Start}, time.Time.Compare)
		own, limited := c.filterAt(from)
		theirs, alsoLimited := o.filterAt(from)
		shared := func(value string) bool { return slices.Contains(theirs.Values, value) }
		if !limited || !alsoLimited || own.Key == theirs.Key && slices.ContainsFunc(own.Values, shared) {
			return false
		}
		apart = true
	}
	return apart
}

// filters has the usage filters of a customer's contracts, by contract.
type filters map[string][]filterJSON

// concurrent reports whether invoices of different contracts overlap. Only then can filters divide usage.
func concurrent(invoices []*invoiceJSON) bool {
	return slices.ContainsFunc(invoices, func(a *invoiceJSON) bool {
		return slices.ContainsFunc(invoices, func(b *invoiceJSON) bool {
			return a.Contract != b.Contract && a.Start.Before(b.End) && b.Start.Before(a.End)
		})
	})
}

func filtersOf(contracts []contractJSON) filters {
	all := filters{}
	for _, c := range contracts {
		all[c.ID] = c.Filters
	}
	return all
}

// limit reports whether a contract has a filter at some time of a line.
func (all filters) limit(contract string, l *feeds.Line) bool {
	return slices.ContainsFunc(all[contract], func(f filterJSON) bool {
		return f.Start.Before(l.End) && (f.End.IsZero() || f.End.After(l.Start))
	})
}

// overlap reports whether two lines bill the same meter for some time.
func overlap(a, b *feeds.Line) bool {
	return a.MeterID != "" && a.MeterID == b.MeterID && a.Start.Before(b.End) && b.Start.Before(a.End)
}

// divide reports whether two lines that overlap have different parts of the usage.
func (all filters) divide(a, b *feeds.Line) bool {
	return a.Subscription != b.Subscription && all.limit(a.Subscription, a) && all.limit(b.Subscription, b)
}

// join adds up the lines that divide a period's usage, in that of the first contract by id, and skips the others. If
// their periods differ, or an invoice is missing, a line may lack usage on purpose.
func (all filters) join(lines []feeds.Line, invoices []*invoiceJSON) {
	before := slices.Clone(lines)
	for i := range lines {
		l := &lines[i]
		if l.Skip != "" || l.ReplacedBy != "" || !all.limit(l.Subscription, l) {
			continue
		}
		parts, whole := all.parts(l, before, invoices)
		switch {
		case whole && len(parts) <= 1:
			continue
		case !whole:
			l.Doubt = "usage filters divide the usage among contracts, whose invoices aren't all for this period"
		case parts[0].Subscription != l.Subscription:
			l.Skip = "usage filters divide the usage, so the line is compared together with invoice " + parts[0].Invoice
		default:
			for _, other := range parts[1:] {
				l.Quantity = l.Quantity.Add(other.Quantity)
				l.Less = l.Less.Add(other.Less)
				l.More = l.More.Add(other.More)
				l.Roundings += other.Roundings
				l.Notes = append(l.Notes, fmt.Sprintf("includes %s of invoice %s", other.Quantity, other.Invoice))
			}
		}
		l.NoCarry = "usage filters divide the usage among contracts: void the invoice and regenerate it instead"
	}
}

// parts returns the filtered lines that overlap l, with itself, by contract. They are whole if they add up.
func (all filters) parts(l *feeds.Line, lines []feeds.Line, invoices []*invoiceJSON,
) (parts []feeds.Line, whole bool) {
	whole = !slices.ContainsFunc(invoices, func(in *invoiceJSON) bool {
		return in.Status == draft && in.Start.Before(l.End) && l.Start.Before(in.End) && all.limit(in.Contract, l)
	})
	seen := map[string]bool{}
	for _, o := range lines {
		if overlap(l, &o) && o.ReplacedBy == "" && all.limit(o.Subscription, &o) {
			samePeriod := o.Start.Equal(l.Start) && o.End.Equal(l.End)
			whole = whole && samePeriod && o.Skip == "" && !seen[o.Subscription]
			seen[o.Subscription] = true
			parts = append(parts, o)
		}
	}
	slices.SortFunc(parts, func(a, b feeds.Line) int { return cmp.Compare(a.Subscription, b.Subscription) })
	return parts, whole
}
