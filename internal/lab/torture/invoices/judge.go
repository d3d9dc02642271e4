package invoices

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/lab/torture/stage"
)

const waitingSQL = `
SELECT count(*) FROM weir.deliveries WHERE state IN ('quarantined', 'rejected', 'uncertain') AND abandoned_at IS NULL`

// judge compares the finalized lines with the model, and weir's reports with both.
func (w *world) judge(ctx context.Context) (result Result, err error) {
	finalized, err := w.biller.finalized()
	if err != nil {
		return result, err
	}
	said, err := w.statements(ctx)
	if err != nil {
		return result, err
	}
	var waiting int
	if err := w.db.QueryRow(ctx, waitingSQL).Scan(&waiting); err != nil {
		return result, err
	}
	result.Calls = len(said.late) + waiting
	var unpacked error
	result.Packed, unpacked = stage.CountPacked(ctx, w.db)
	result.PackerKills = w.packerKills
	result.Totals = w.totals
	wrong := slices.Concat(w.wrong, w.judgeThresholds(&result), []error{unpacked})
	balances := map[[2]string]quantity{} // by customer and meter
	var before outcome
	lines := w.lines()
	for n, l := range lines {
		if l.meter.name == last && l.begins.Before(l.start) {
			l.earlier = before.billed.quantity
			if !w.allTimely(before.line) { // a level that may have reached that line is owed there
				l.earlier += min(said.lacks(before.line), max(before.owed-l.earlier, 0))
			}
		}
		o := outcome{line: l, owed: l.value(l.rows()), billed: &billed{customer: l.customer, end: l.end}}
		o.blurred = w.blurred(l, l.opens) || w.blurred(l, l.closes) || l.shares() && before.blurred
		if !l.dropped {
			i := slices.IndexFunc(finalized, l.is)
			if i < 0 {
				return result, fmt.Errorf("the sandbox has finalized no line for %v", l)
			}
			o.billed = finalized[i]
			finalized = slices.Delete(finalized, i, i+1)
			result.count(w.plan, o)
			if next := lines[min(n+1, len(lines)-1)]; l.meter.name == last && l.removed && next.start.Equal(l.end) {
				// The next line leaves out what this one bills, so no refund may take the period below its last level.
				o.owed = max(o.owed, min(o.billed.quantity, next.level(next.rows())))
			}
		}
		said.about(&o)
		emptied := o.report != nil && o.billed.quantity == o.report.Difference
		if l.vacated = l.losesLevel() && (w.vacates(l) || emptied); l.vacated {
			o.owed = 0
		}
		o.floats = (l.removed && l.repeated(l.rows()) || l.meter.repeat && l.movesWithin()) && !w.repeats(l) || before.floats && before.removed
		result.Carried += min(int(o.carried), 1)
		if l.meter.name != weighted { // what such a line has too much depends on how long a run takes
			balances[[2]string{l.customer, l.meter.name}] += o.billed.quantity + o.carried - o.owed
		}
		fail := func(err error) {
			w.explain(ctx, err, l)
			wrong = append(wrong, err)
		}
		problem := w.verdict(o, before)
		if o.billed.replaces != "" {
			if result.Regenerated++; w.billedTwice(o, said) != 0 {
				problem = wrongCarry + " from a void invoice"
			}
		}
		if problem != "" {
			least, most := w.bounds(l)
			fail(fmt.Errorf("%s: %v: the model has %v, the runs allow %v to %v, the invoice has %v; weir says %v, lists %v and has carried %v",
				problem, l, o.owed, least, most, o.billed.quantity, o.report, o.listed, o.carried))
		}
		if _, asked := w.bills[o.billed.invoice]; w.explains(o) || asked && o.report != nil {
			if err := w.checkExplained(ctx, o); err != nil {
				fail(err)
			}
			result.Explained++
		}
		before = o
	}
	for _, balance := range balances {
		result.Overcharged += int(max(balance, 0))
	}
	for _, b := range finalized {
		if b.quantity != 0 && !b.end.After(w.end().Add(spread)) {
			wrong = append(wrong, fmt.Errorf("%s: the model has no line for %+v", wrongBill, *b))
		}
	}
	return result, errors.Join(wrong...)
}

// verdict returns what is wrong with a line, or "". The line before it is that of the old price, if it has one.
func (p *plan) verdict(o, before outcome) string {
	switch {
	case o.dropped:
		// weir waits for the period of a flexible subscription, which may bill items that it no longer shows.
		waits := o.listed == 0 && slices.ContainsFunc(o.tenant.subscriptions, func(s *subscription) bool { return s.flexible })
		if !o.blurred && !p.rules.WholePeriodLines && !waits && o.listed != o.weirsPart() {
			return wrongList
		}
		return ""
	case o.closes.hasty && !p.flushHolds(o):
		return wrongBill + " after a flush"
	case o.floats && !slices.ContainsFunc(o.rows(), o.has):
		return ""
	case o.billed.quantity == 0 && p.staysBehind(o.line):
		return ""
	case o.blurred && o.report.doubts(): // weir says that it can't know by how much the line is wrong
		return ""
	case o.blurred && o.removed && !o.meter.adds() && o.billed.quantity < o.owed:
		return "" // the next line gets what this one lacks, and is judged for both
	case o.blurred && o.meter.name != maximum && o.meter.name != unique:
		return p.unreported(o)
	case o.blurred && o.shares() && before.billed.quantity+o.billed.quantity == before.owed+o.owed:
		return "" // a late gain may be at either price
	case o.blurred:
		if !o.misleads() && (o.hides() || o.shares() && before.hides() && !o.reports()) {
			return wrongReport + " of a blurred line"
		}
		return ""
	}
	if least, most := p.bounds(o.line); o.billed.quantity < least || o.billed.quantity > most {
		return wrongBill
	}
	if least, most := p.mayCarry(o); o.carried < least || o.carried > most {
		return wrongCarry
	}
	job, weir := o.reporters()
	foreign := job && !weir && o.listed == 0 // a line without any item of weir's fails no check
	if o.report != nil && !foreign && !p.near(o.meter, o.listed+o.listedAgainst()+o.carried) {
		return wrongList
	}
	switch {
	case o.removed && !o.meter.adds() && !p.allTimely(o.line):
		// A late gain may be at either price, so what the line lacks is judged with the next one. What it has too much isn't.
		if o.billed.quantity <= o.owed {
			return ""
		}
	case o.shares() && !p.settled(o.line):
		return p.unreported(before, o)
	}
	return p.unreported(o)
}

// flushHolds reports whether a line that ends seconds after a flush has what it must, even if it is blurred.
func (p *plan) flushHolds(o outcome) bool {
	least, most := p.bounds(o.line)
	return o.billed.quantity >= least && o.billed.quantity <= most
}

// unreported returns a problem unless weir reports exactly by how much some lines together differ from the model.
func (p *plan) unreported(lines ...outcome) string {
	var rest quantity
	for _, o := range lines {
		switch {
		case o.misleads():
			return ""
		case o.report == nil:
			return wrongReport
		case o.report.Status == "differs" && len(o.report.Causes) == 0:
			return wrongReport + " without a cause"
		}
		rest += o.billed.quantity - o.owed - o.report.Difference
	}
	if !p.near(lines[0].meter, rest) {
		return wrongReport
	}
	return ""
}

func (r *Result) count(p *plan, o outcome) {
	r.Lines++
	if o.closes.hasty {
		r.Hasty++
	}
	least, most := p.bounds(o.line)
	if o.blurred {
		r.Blurred++
	} else if o.owed != 0 && least == o.owed && most == o.owed {
		r.Strict++
		if job, weir := o.reporters(); job && weir {
			r.Shared++
		}
		if o.meter.name == weighted {
			r.Weighted++
		}
	}
	if o.billed.quantity != o.owed {
		r.Differ++
	}
}

// is reports whether the provider's line is the model's. A line with a metered price shows minutes.
func (l *line) is(b *billed) bool {
	if b.meter == "" {
		return b.customer == l.customer && l.removed && b.end.Equal(l.end)
	}
	return b.customer == l.customer && b.meter == l.meter.name && b.end.Equal(l.end.Truncate(time.Minute))
}

func (l *line) String() string {
	return fmt.Sprintf("%s of %s from %s to %s", l.meter.name, l.customer, stamp(l.start), stamp(l.end))
}

// Result counts the lines of a seed.
type Result struct {
	Lines       int // that the model has computed
	Strict      int // of those, lines with usage that had to equal the model
	Blurred     int // lines with usage that was counted before weir could know their bounds
	Carried     int // lines from which relays have carried usage forward
	Differ      int // lines that differ, because usage was late
	Regenerated int // lines of invoices that replace a void one
	Shared      int // strict lines with usage of both the old job and weir
	Weighted    int // strict lines of a time-weighted meter
	Explained   int // lines that weir explain was asked about
	Crossings   int // steps of thresholds that had to have their item
	Totals      int // results of weir.usage_so_far that were compared
	Hasty       int // lines that end seconds after a flush
	Overcharged int // cents that customers pay too much for a meter, before any refund
	Calls       int // differences and items that have needed a person
	Packed      int // items
	PackerKills int // of relays, as they packed
}

func (r Result) String() string {
	return fmt.Sprintf("%d lines, %d with usage that had to be equal, %d blurred, %d differ, %d carried, %d regenerated, %d shared with the old job, %d time-weighted, %d explained; %d crossings, %d totals so far; "+
		"%d lines after a flush, %d cents overcharged, %d calls for a person; %d items packed, with %d kills",
		r.Lines, r.Strict, r.Blurred, r.Differ, r.Carried, r.Regenerated, r.Shared, r.Weighted, r.Explained, r.Crossings, r.Totals,
		r.Hasty, r.Overcharged, r.Calls, r.Packed, r.PackerKills)
}

// billedTwice returns what was carried from the invoice that a line's has replaced, and is neither taken back nor listed. Relays
// must have taken it back if the subscription goes on.
func (p *plan) billedTwice(o outcome, said statements) quantity {
	void := outcome{line: o.line, billed: new(*o.billed)}
	void.billed.invoice = o.billed.replaces
	said.about(&void)
	if _, _, end := o.tenant.part(o.meter, p.runs[len(p.runs)-1].at); end.IsZero() {
		return void.carried + void.listed
	}
	return void.carried
}
