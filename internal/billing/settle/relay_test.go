package settle_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/settle"
)

// relay keeps in memory what package invoice keeps in the database.
type relay struct {
	items   []settle.Usage
	windows map[*part]window
	rows    []*row

	forgiven int64 // the units that a person has written off for good
	refunded int64 // the cents that a person may have paid back

	madeAmends bool
}

type window struct {
	sent  int64
	dated time.Time
	rows  int
}

// row is a line that has differed, or a gap.
type row struct {
	settle.Debt
	state  settle.State
	waived int64 // by the policy

	refundAsked bool // and no person has decided since
}

func (r *row) open() int64 {
	open := r.Amount.IntPart()
	for _, made := range r.Decisions {
		open -= made.Carried.IntPart() + made.WrittenOff.IntPart()
	}
	return open
}

func units(n int64) decimal.Decimal { return decimal.NewFromInt(n) }

func (w *world) send(at time.Time, amount int64, from string) {
	if w.Aggregate == "count" && amount > 1 {
		w.send(at, amount-1, from)
		amount = 1
	}
	w.items = append(w.items, settle.Usage{At: at, Accepted: w.now, Amount: units(amount), From: from})
	w.provider.send(fmt.Sprint(len(w.items)), at, amount)
}

// count sends what the application has recorded, as a relay would.
func (w *world) count() {
	if w.windows == nil {
		w.windows = map[*part]window{}
	}
	for _, u := range w.stray {
		w.send(u.at, 1, "")
	}
	w.stray = nil
	for _, p := range w.parts {
		if p.used == nil {
			continue
		}
		was := w.windows[p]
		next := window{sent: w.share(p), dated: was.dated, rows: len(p.used)}
		if next == was {
			continue
		}
		next.dated = next.dated.Add(time.Second)
		for _, u := range p.used[was.rows:] {
			if w.adds() {
				w.send(u.at, u.value, "")
			} else if u.at.After(next.dated) {
				next.dated = u.at
			}
		}
		if w.Aggregate == "last" {
			w.send(next.dated, next.sent, "")
		} else if !w.adds() {
			w.send(next.dated, next.sent-was.sent, "")
		}
		w.windows[p] = next
	}
}

// counts describes the windows of a peak: what each has sent, and which have each seat or key.
func (w *world) counts() (all []settle.Count) {
	if w.adds() || w.Aggregate == "last" {
		return nil
	}
	var dates []time.Time
	var have [128]uint64 // for each seat or key, a bit for each window
	for _, p := range w.parts {
		if p.used == nil {
			continue
		}
		for _, u := range p.used {
			for i := range have {
				if w.Aggregate == "max" && int64(i) < u.value || w.Aggregate == "unique" && u.value>>i&1 == 1 {
					have[i] |= 1 << len(dates)
				}
			}
		}
		dates = append(dates, w.windows[p].dated)
		all = append(all, settle.Count{Windows: dates[len(dates)-1:], Amount: units(w.windows[p].sent)})
	}
	sets := map[uint64]int64{}
	for _, set := range have {
		sets[set]--
	}
	for set, n := range sets {
		c := settle.Count{Amount: units(n)}
		for i, at := range dates {
			if set>>i&1 == 1 {
				c.Windows = append(c.Windows, at)
			}
		}
		all = append(all, c)
	}
	return all
}

// sent returns what the items of some time bill, how much of that was carried, and whether a credit was.
func (w *world) sent(in settle.Span) (total, carried int64, credited bool) {
	var latest time.Time
	for _, it := range w.items {
		switch {
		case !in.Has(it.At):
		case w.Aggregate != "last":
			total += it.Amount.IntPart()
			if it.From != "" {
				carried += it.Amount.IntPart()
				credited = credited || it.Amount.IsNegative()
			}
		case it.At.After(latest):
			total = it.Amount.IntPart()
			latest = it.At
		}
	}
	return total, carried, credited
}

// store replaces a row's findings, and keeps its decisions.
func (w *world) store(d settle.Debt) {
	d.Rebillable = d.Amount
	if w.Aggregate == "last" {
		d.Findings.Level = true
	}
	if i := slices.IndexFunc(w.rows, func(r *row) bool { return r.Name == d.Name }); i >= 0 {
		d.Decisions = w.rows[i].Decisions
		d.LastDay = w.rows[i].LastDay
		w.rows[i].Debt = d
	} else if !d.Amount.IsZero() || !d.Lined || !d.CarriedIn.IsZero() {
		w.rows = append(w.rows, &row{Debt: d})
	}
}

// compare stores the debts of all lines and gaps.
func (w *world) compare() *settle.Survey {
	s := &settle.Survey{History: w.provider.history(), Now: w.now}
	s.Level = w.Aggregate == "last"
	for _, l := range w.provider.lines() {
		total, carried, credited := w.sent(l.Span)
		d := settle.Debt{Lined: true, Void: l.revoked, Name: l.name, Used: l.Span, CarriedIn: units(carried),
			Cause: settle.Late, Period: l.Period, Closes: l.End,
			Subscription: l.Subscription}
		follows := func(o settle.Invoiced) bool { return o.Period.Equal(l.Period) }
		switch {
		case l.revoked, l.trial, total >= 0, w.Metronome:
		case credited, slices.ContainsFunc(s.Lines, follows):
			d.Findings.BelowZero = true
		default:
			l.Swallowed = units(-total)
			total = 0
		}
		if !l.revoked && !l.trial {
			d.Amount = units(total - l.Quantity.IntPart())
		}
		d.Invoiced = l.Quantity
		d.Start = w.missedSince(l.Invoiced)
		w.store(d)
		if l.Void || !l.revoked {
			s.Lines = append(s.Lines, l.Invoiced)
		}
	}
	for _, r := range w.rows {
		if !r.Lined {
			r.Decided = r.Decisions != nil
			s.Recorded = append(s.Recorded, r.Gap)
			r.Amount = decimal.Zero
			r.Rebillable = decimal.Zero
			r.CarriedIn = decimal.Zero
		}
	}
	for _, it := range w.items {
		s.Add(it, s.Place(it))
	}
	if s.Gaps != nil {
		s.Balance(w.counts())
	}
	for _, g := range s.Gaps {
		if g.Cause.Rule().Owed {
			w.store(settle.Debt{Gap: *g, Amount: g.Owed()})
		}
	}
	slices.SortStableFunc(w.rows, func(a, b *row) int { return a.Used.Start.Compare(b.Used.Start) })
	return s
}

// missedSince returns the time of the earliest item that came too late for a line, or else the line's start.
func (w *world) missedSince(l settle.Invoiced) (since time.Time) {
	for _, it := range w.items {
		if l.Has(it.At) && !it.Accepted.Before(l.Fixed) && (since.IsZero() || it.At.Before(since)) {
			since = it.At
		}
	}
	return cmp.Or(since, l.Start)
}

// mayBeRemainder reports whether an amount of a row may be usage of a line's last day that came late, or a tenth of
// its bill. surelyRemainder reports that it is.
func (w *world) mayBeRemainder(r *row, amount int64) bool {
	if r.Lined {
		return 10*amount <= r.Invoiced.IntPart() || r.Closes.Sub(r.Start) <= day
	}
	return r.Cause != settle.Voided && r.Cause != settle.Drafted &&
		slices.ContainsFunc(w.items, func(it settle.Usage) bool { return r.Used.Has(it.At) && r.missedItsEnd(it) })
}

func (w *world) surelyRemainder(r *row, amount int64) bool {
	other := func(it settle.Usage) bool { return r.Used.Has(it.At) && !r.missedItsEnd(it) }
	return w.mayBeRemainder(r, amount) && (r.Lined || !slices.ContainsFunc(w.items, other))
}

func (r *row) missedItsEnd(it settle.Usage) bool {
	end := cmp.Or(r.End, r.Closes)
	return end.Sub(it.At) <= day && end.Sub(it.Accepted) < 2*time.Minute
}

func (p plan) quote(quantity decimal.Decimal) settle.Quote {
	l := settle.Line{Quantity: quantity,
		Tiers: []settle.Tier{{UpTo: units(p.UpTo), Unit: units(p.First)}}}
	if p.UpTo > 0 {
		l.Tiers = append(l.Tiers, settle.Tier{Unit: units(p.Then), Flat: units(p.Fee)})
	}
	if p.halved {
		l.Off = decimal.New(5, -1)
		l.MostOff = l.Off
	}
	return settle.Quote{Line: l}
}

// round settles the account, and reports whether anything is still under way.
func (w *world) round() (busy bool) {
	defer func(was time.Time) { w.now = was }(w.now)
	w.now = w.now.Add(2 * time.Minute)
	s := w.compare()
	for n := 0; w.wrong == "" && w.decide(s); n++ { // one debt's carry changes the open line for the others
		busy = true
		if latest := len(w.items) - 1; w.items[latest].From != "" && w.items[latest].At.Before(w.now) {
			s = w.compare() // it changes a finalized line
		}
		if n == len(w.rows) {
			w.fail("each round decides again")
		}
	}
	for _, r := range w.rows {
		busy = busy || r.state == settle.Delayed || r.state == settle.Waiting && !w.paused
	}
	return busy
}

// decide records what Decide has decided, and reports whether that is anything.
func (w *world) decide(s *settle.Survey) (decided bool) {
	if w.rows == nil {
		return false
	}
	open := s.Opening(w.now)
	if !open.Obstacle.Refuses {
		quantity, _, _ := w.sent(settle.Span{Start: open.Start, End: open.Closes})
		if open.Start.Before(w.open().from) { // the price shows that an event is still to come
			quantity = 0
		}
		open.Quote = w.partAt(w.now).quote(units(quantity))
	}
	a := settle.Account{Open: &open, EventsRead: w.now, CountsEvents: w.Aggregate == "count"}
	for _, r := range w.rows {
		r.Own = &settle.Quote{Unknown: "no price"}
		if r.Cause.Rule().Priced {
			*r.Own = w.partAt(r.Used.Start).quote(r.Invoiced)
		}
		a.Debts = append(a.Debts, r.Debt)
	}
	policy := settle.Policy{Carry: true, Limit: decimal.NewNullDecimal(units(limit))}
	policy.Choices = map[settle.Cause]settle.Choice{settle.Unprorated: w.Unprorated, settle.Uninvoiced: w.Uninvoiced}
	for _, cause := range w.Waives {
		policy.Choices[cause] = settle.Waive
	}
	verdicts, made := settle.Decide(a, policy, w.now)
	for i, r := range w.rows {
		r.state = verdicts[i].State
		r.LastDay = verdicts[i].LastDay
		if made[i].Empty() {
			continue
		}
		decided = true
		w.madeAmends = w.madeAmends || made[i].Amends.IsPositive()
		if r.refundAsked && made[i].Carried.IsNegative() && r.open() < 0 {
			w.fail("%s are credited after a refund was asked for", made[i].Carried)
		}
		r.Decisions = append(r.Decisions, made[i])
		if !made[i].Carried.IsZero() {
			w.send(cmp.Or(made[i].Dated, w.now), made[i].Carried.IntPart(), r.Name)
		}
		more := made[i].WrittenOff.Sub(made[i].Free).IntPart()
		if verdicts[i].Reversed == "" {
			r.waived += more
			unasked := policy.ChoiceFor(r.Cause) != settle.Waive
			if more < 0 || more > limit && unasked {
				w.fail("the policy writes off %d", more)
			} else if more > 0 && unasked && !w.mayBeRemainder(r, more) {
				w.fail("%d are waived, which is more than a remainder", more)
			}
		}
	}
	for i, r := range w.rows {
		if r.state == settle.Asking {
			w.ask(r, verdicts[i], policy)
		} else if r.state == settle.Settled && r.open() != 0 {
			w.fail("%d are neither decided nor reported", r.open())
		}
	}
	return decided
}

// ask notes why a person is needed. Any other reason is a false alarm.
func (w *world) ask(r *row, v settle.Verdict, policy settle.Policy) {
	unbilled := r.open()
	for _, other := range w.rows {
		var waived int64 // below 0, it is a refund
		for _, made := range other.Decisions {
			if other.Period.Equal(r.Period) && made.Intent == settle.Waived {
				waived += made.WrittenOff.Sub(made.Free).IntPart()
			}
		}
		unbilled += max(waived, 0)
	}
	switch {
	case v.Obstacle.Name == "unclear_write_off":
		w.asked["a correction of a write-off without an intent"] = true
	case r.open() < 0, v.Why() == settle.RefundDue:
		w.asked["a refund"] = true
		r.refundAsked = r.refundAsked || r.open() < 0 && strings.HasPrefix(v.Why(), settle.RefundDue)
	case policy.ChoiceFor(r.Cause) == settle.Ask:
		w.asked["the seller's choice"] = true
	case r.Cause.Rule().Choice != "" && policy.ChoiceFor(r.Cause) != settle.Waive && !w.surelyRemainder(r, r.open()+r.waived):
		w.asked["more than a remainder: "+string(r.Cause)] = true
	case unbilled > limit:
		w.asked["more than the limit: "+string(r.Cause)] = true
	default:
		w.fail("false alarm about %d: %s", r.open(), v.Why())
	}
}

// writeOff has a person write off all that is listed.
func (w *world) writeOff(intent settle.Intent) {
	for _, r := range w.rows {
		for r.state != settle.Settled {
			made := r.WriteOff(intent)
			open := made.WrittenOff.IntPart()
			if made.Empty() {
				break
			}
			r.Decisions = append(r.Decisions, made)
			r.refundAsked = false
			w.refunded += w.refund(open)
			if r.Cause != settle.Drafted {
				w.forgiven += open
			}
		}
	}
}

// books describes the end of a story.
func (w *world) books() string {
	const stamp = "Jan 2 15:04"
	var text strings.Builder
	for _, p := range w.parts {
		if p.used != nil {
			fmt.Fprintf(&text, "part from %s: %d at %v\n", p.from.Format(stamp), w.share(p), p.plan)
		}
	}
	for _, l := range w.provider.lines() {
		if !l.Quantity.IsZero() {
			fmt.Fprintf(&text, "line from %s: %s for %d cents\n", l.Start.Format(stamp), l.Quantity, l.cents)
		}
	}
	for _, r := range w.rows {
		fmt.Fprintf(&text, "debt from %s: %s %s, %s covered", r.Used.Start.Format(stamp), r.Amount, r.Cause, r.Covered)
		for _, made := range r.Decisions {
			fmt.Fprintf(&text, "; %s carried %s, off %s, free %s", made.At.Format(stamp), made.Carried, made.WrittenOff, made.Free)
		}
		text.WriteString("\n")
	}
	return text.String()
}
