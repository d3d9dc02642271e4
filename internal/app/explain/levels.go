package explain

import (
	"cmp"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// levels adds up a book of the aggregate last. The total is the sum of each series' latest level, and the provider has the value
// of the latest item.
func (b *book) levels() *tally {
	t := newTally()
	var latest *items
	var items []*items
	for _, i := range b.items {
		if i.dimensions == nil && i.readable > 0 {
			items = append(items, i)
		}
	}
	slices.SortStableFunc(items, byLast)
	for _, i := range items {
		latest = i
		if i.fate == "" {
			t.Sent = i.level
		}
	}
	cause := b.followLevels(t)
	if len(t.hours) == 0 { // a producer's own levels, or those of windows that are gone
		for _, i := range items {
			t.hours[b.hourOf(i.at)], t.rebuilt = i.level, t.rebuilt || i.kind == ofWindow
		}
		if latest != nil {
			t.use(latest.in, latest.tenant, latest.level)
		}
	}
	lacks := t.Sent.Sub(t.Total)
	switch {
	case latest != nil && latest.fate != "" && (cause == nil || latest.level.Equal(t.Total)):
		t.Steps.add(latest.fate, lacks)
	case cause != nil && (cause.due || cause.counted()):
		b.pending(t, cause, lacks)
	case b.levelCause() != "":
		b.addLevelCause(t, lacks)
	case lacks.IsNegative() && b.repriced():
		t.Steps.add(EarlierPrice, lacks)
	case len(t.tenants) > 1:
		t.Steps.add(SharedLevel, lacks)
	case cause != nil:
		t.Steps.add(WrittenOff, lacks)
	case latest == nil && len(b.windows) > 0 && b.windows[0].in.lostItems(b.lane, b.From):
		t.Sent, t.removed = t.Total, t.Total
	}
	return t
}

// levelCause returns the step with which the comparison explains that no item has the line's level, or "".
func (b *book) levelCause() Code {
	if b.line == nil {
		return ""
	}
	for _, c := range b.line.Causes {
		if step := showings[c.Code].step; step == MissedLevel || step == SharedLevel {
			return step
		}
	}
	return ""
}

// addLevelCause names what the latest item lacks of the total. After a change of price, the line is owed only a part of that.
func (b *book) addLevelCause(t *tally, lacks decimal.Decimal) {
	earlier := b.line.Expected.Decimal.Sub(t.Total)
	if b.repriced() && earlier.IsNegative() && !lacks.IsZero() {
		t.Steps.add(EarlierPrice, earlier)
		lacks = lacks.Sub(earlier)
	}
	t.Steps.add(b.levelCause(), lacks)
}

// repriced reports whether the book's billing period has an earlier line, of another price.
func (b *book) repriced() bool {
	return b.followsALine() || slices.ContainsFunc(b.windows, func(w *window) bool { return w.repriced })
}

// followsALine reports whether the comparison has found a line before the book's in its billing period.
func (b *book) followsALine() bool { return b.line != nil && !b.line.Facts.Follows.End.IsZero() }

func byLast(a, b *items) int { return a.last.Compare(b.last) }

// followLevels sets the level of each hour, and the total. It returns a window that hasn't sent its level, if there is one.
func (b *book) followLevels(t *tally) (cause *window) {
	windows := slices.DeleteFunc(slices.Concat(b.earlier, b.windows), func(w *window) bool { return w.aggregate != "last" })
	slices.SortStableFunc(windows, func(a, b *window) int { return cmp.Or(a.last.Compare(b.last), cmp.Compare(a.rows, b.rows)) })
	type meter struct{ tenant, meter string }
	series, names := map[meter]map[string]*window{}, map[meter]string{}
	own, final := map[*window]bool{}, map[meter]int{} // the provider bills no level that isn't sent in the period
	var latest time.Time
	for _, w := range b.windows {
		own[w] = true
		latest = ledger.Later(latest, w.last)
	}
	for i, w := range windows {
		if own[w] {
			final[meter{w.tenant, w.meter}] = i + 1
		}
	}
	var level decimal.Decimal
	for i, w := range windows {
		m := meter{w.tenant, w.meter}
		left := i >= final[m] || i+1 == final[m] && w.source == "_repeat" // the tenant takes its level along
		left = left && !b.lasting[w]
		t.lasting[w] = !left
		if left && w.last.After(latest) {
			continue
		}
		if left || series[m] == nil || w.names != "" && names[m] != "" && w.names != names[m] { // another list of dimensions ends all series
			for _, ended := range series[m] {
				level = level.Sub(ended.total)
			}
			series[m] = map[string]*window{}
		}
		if left {
			if final[m] > 0 {
				t.hours[b.hourOf(w.last)] = level
			}
			continue
		}
		if before := series[m][*w.dimensions]; before != nil {
			level = level.Sub(before.total)
		}
		series[m][*w.dimensions], names[m], level = w, cmp.Or(w.names, names[m]), level.Add(w.total)
		if !own[w] {
			if len(t.hours) == 0 {
				t.opening = level
			}
			continue
		}
		t.hours[b.hourOf(w.last)] = level
		t.rows += w.rows
		if cause != nil && cause.counted() { // only the latest level is billed
			cause = nil
		}
		if w.held != "" || w.counted() || (w.due || !w.writtenOff.IsZero()) && (cause == nil || !cause.due) {
			cause = w
		}
	}
	for _, latest := range series {
		for dimensions, w := range latest {
			t.use(w.in, w.tenant, w.total)
			if name := pairs(dimensions, b.hide); name != "" || !w.total.IsZero() {
				t.dimensions.add(name, w.total)
			}
		}
	}
	return cause
}
