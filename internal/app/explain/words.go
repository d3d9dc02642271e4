package explain

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/units"
)

// Number writes a quantity like 1,234.5. It never rounds.
func Number(d decimal.Decimal) string { return units.Thousands(d.String()) }

// Change writes what the step does to the later figure. It has no sign, since people read that as the usage's own.
func (s Step) Change() string {
	if s.Quantity.IsPositive() {
		return Number(s.Quantity) + " more"
	}
	return Number(s.Quantity.Neg()) + " less"
}

// The names of shares that have none of their own.
const (
	noDimensions = "(none)"
	notKept      = "(no longer kept)"
	others       = "(all others)"
	hidden       = "(hidden)"
)

// pairs writes dimensions, a JSON object, as name=value. It leaves out the values of the keys in hide.
func pairs(dimensions string, hide []string) string {
	var fields map[string]json.RawMessage
	if json.Unmarshal([]byte(dimensions), &fields) != nil {
		return ""
	}
	delete(fields, "") // marks the series that only repeats a level
	var all []string
	for name, field := range sorted.Map(fields) {
		value := string(field)
		nested := strings.HasPrefix(value, "{") || strings.HasPrefix(value, "[")
		if slices.Contains(hide, name) || slices.Contains(hide, "dimensions") || nested && len(hide) > 0 {
			value = hidden
		} else {
			_ = json.Unmarshal(field, &value) // what is no string stays JSON
		}
		all = append(all, name+"="+value)
	}
	return strings.Join(all, ", ")
}

// reading says how the days relate to the total.
func reading(aggregate string) string {
	switch aggregate {
	case "last":
		return "The meter bills a level, such as a number of seats. The total is the latest level of the period. " +
			"Each day shows the level at its end, so the days don't add up."
	case "time_weighted":
		return "Each day shows the amount in use, such as storage, multiplied by the time for which it was in use. " +
			"The days add up to the total."
	case "max":
		return "The total is the highest value of the period. Each day shows by how much weir raised the reported " +
			"maximum on that day, not the day's own peak. These rises add up to the total."
	case "unique":
		return "The total is the number of distinct things, such as users, in the period. Each day shows how many new ones " +
			"weir reported, not how many were active. These add up to the total."
	}
	return "The days add up to the total."
}

// summary returns the bill's answer.
func (b *Bill) summary() string {
	var said string
	switch total := Number(b.Total); {
	case b.Agrees:
		said = fmt.Sprintf("The invoice has %s, exactly what was used.", total)
	case b.Invoice != nil:
		said = fmt.Sprintf("The invoice has %s, and weir has recorded %s.", Number(b.Invoice.Quantity), total)
	case b.Free():
		said = fmt.Sprintf("%s used free of charge.", total)
	case b.allWrittenOff():
		said = fmt.Sprintf("%s used, and written off.", total)
	case b.PriceRemoved:
		said = fmt.Sprintf("%s used. The meter's price had been removed from the subscription by %s, and weir knows of no "+
			"later price.", total, units.Time(b.Ended))
	case !b.Ended.IsZero():
		said = fmt.Sprintf("%s used. The subscription had ended by %s, and weir knows of no later subscription.",
			total, units.Time(b.Ended))
	case !b.Cut.IsZero():
		said = fmt.Sprintf("%s used. The last billing period that weir knows of ended early, at %s. Usage after that time "+
			"may get no invoice, so check at %s whether the subscription continues.", total, units.Time(b.Cut), b.Provider)
	case b.NoInvoice != "":
		said = fmt.Sprintf("%s used, and weir expects no invoice. %s", total, b.NoInvoice)
	case b.Unseen:
		said = fmt.Sprintf("%s used so far. weir has seen no subscription yet, so it doesn't know whether an invoice follows.", total)
	case b.CalendarMonth && b.Open:
		said = fmt.Sprintf("%s used so far. weir doesn't know the billing period yet, so the invoice may cover other days.", total)
	case b.CalendarMonth:
		said = fmt.Sprintf("%s used. weir doesn't know the billing period, so an invoice may cover other days.", total)
	case b.Open:
		said = fmt.Sprintf("%s used so far. weir has seen no invoice.", total)
	default:
		said = fmt.Sprintf("%s used. weir has seen no invoice for this period.", total)
	}
	switch {
	case b.Has(Unexplained):
		said += " Some of the difference is unexplained."
	case b.Has(NotCompared):
		said += " weir can't check the difference."
	case b.Invoice != nil && !b.Agrees && b.Invoice.Quantity.Equal(b.Total):
		said += " weir hasn't confirmed that this is right."
	}
	return said
}

// Awaited says in a few words when a bill that has no invoice gets one.
func (b *Bill) Awaited() string {
	switch {
	case b.Free(), b.NoInvoice != "":
		return "weir expects none"
	case b.Unseen:
		return "not known yet"
	case b.Open:
		return "after the billing period has ended"
	}
	return "weir has seen none"
}

func (b *Bill) allWrittenOff() bool {
	return b.Sent.IsZero() && len(b.Steps) == 1 && b.Steps.has(WrittenOff)
}

// Outcome says what has become of the usage that the line lacks, or "" if it lacks none.
func (i *Invoice) Outcome() string {
	waits := "waits for a decision (see weir invoices late)"
	if i.Settling {
		waits = "is about to be carried over or written off, as your settings allow"
	}
	var parts []string
	for _, part := range []struct {
		quantity decimal.Decimal
		words    string
	}{{i.Carried, "was carried over to a later invoice"}, {i.WrittenOff, "was written off"}, {i.Undecided, waits}} {
		if !part.quantity.IsZero() {
			parts = append(parts, Number(part.quantity.Abs())+" "+part.words)
		}
	}
	if parts == nil {
		return ""
	}
	return "Of the difference, " + strings.Join(parts, ", and ") + "."
}

// Name returns the item's id, after its database if there are several.
func (i Item) Name() string {
	return strings.TrimPrefix(i.Database+"/"+strconv.FormatInt(i.ID, 10), "/")
}

// Period writes the bill's period, with times only where it doesn't begin or end at midnight.
func (b *Bill) Period() string {
	period := between(b.From, b.To)
	switch {
	case b.PriceRemoved && !b.Ended.After(b.From):
		return period + " (without a price)"
	case !b.Ended.IsZero() && !b.Ended.After(b.From):
		return period + " (without a subscription)"
	case !b.Cut.IsZero() && !b.Cut.After(b.From):
		return period + " (assumed)"
	case !b.CalendarMonth:
		return period
	case b.To.Equal(b.From.AddDate(0, 1, 0)):
		return period + " (calendar month)"
	}
	return period + " (part of the calendar month)"
}

// Period writes the line's period as that of a bill.
func (l Listed) Period() string { return between(l.From, l.To) }

func between(from, to time.Time) string {
	const day = 24 * time.Hour
	layout := " 15:04"
	if from.Truncate(day).Equal(from) && to.Truncate(day).Equal(to) {
		layout, to = "", to.Add(-day)
	}
	if from.Year() == to.Year() {
		return from.Format("2 Jan"+layout) + " to " + to.Format("2 Jan 2006"+layout)
	}
	return from.Format("2 Jan 2006"+layout) + " to " + to.Format("2 Jan 2006"+layout)
}

// ParseTime reads a moment in UTC, as short as a day or an hour.
func ParseTime(text string) (time.Time, error) {
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04", "2006-01-02T15", time.DateOnly} {
		if at, err := time.Parse(layout, text); err == nil || text == "" {
			return at.UTC(), nil
		}
	}
	return time.Time{}, fmt.Errorf("%q isn't a time: write it like 2026-11-30 or 2026-11-30T22, in UTC", text)
}
