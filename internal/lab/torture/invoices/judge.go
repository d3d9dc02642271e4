package invoices

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// outcome is a line by the model, at Stripe, and in weir's report.
type outcome struct {
	*line
	owed    quantity
	billed  *billed
	report  *reported // nil if weir says nothing
	blurred bool      // see plan.blurred
}

// judge compares the finalized lines with the model, and weir's report with both.
func (w *world) judge(ctx context.Context) (result Result, err error) {
	finalized, err := w.stripe.finalized()
	if err != nil {
		return result, err
	}
	report, err := w.report(ctx)
	if err != nil {
		return result, err
	}
	var wrong []error
	var before outcome
	for _, l := range w.lines() {
		o := outcome{line: l, owed: l.value(l.rows())}
		i := slices.IndexFunc(finalized, l.is)
		if i < 0 {
			return result, fmt.Errorf("Stripe has finalized no line for %v", l)
		}
		o.billed = finalized[i]
		finalized = slices.Delete(finalized, i, i+1)
		if i := slices.IndexFunc(report, o.billed.is); i >= 0 {
			o.report = report[i]
		}
		o.blurred = w.blurred(l, l.opens) || w.blurred(l, l.closes) || l.shares() && before.blurred
		result.count(w.plan, o)
		if problem := w.verdict(o, before); problem != "" {
			least, most := w.bounds(l)
			wrong = append(wrong, fmt.Errorf("%s: %v: the model has %v, the runs allow %v to %v, the invoice has %v, and weir says %v",
				problem, l, o.owed, least, most, o.billed.quantity, o.report))
			w.explain(ctx, wrong[len(wrong)-1], l)
		}
		before = o
	}
	for _, b := range finalized {
		if b.quantity != 0 && !b.end.After(w.end().Add(spread)) {
			wrong = append(wrong, fmt.Errorf("%s: the model has no line for %+v", wrongBill, *b))
		}
	}
	return result, errors.Join(wrong...)
}

const (
	wrongBill   = "wrong bill"
	wrongReport = "wrong report"
)

// verdict returns what is wrong with a line, or "". The line before it is that of the old price, if it has one.
func (p *plan) verdict(o, before outcome) string {
	if o.blurred {
		if o.billed.quantity-o.owed != 0 && (o.report == nil || o.report.Difference != o.billed.quantity-o.owed) {
			println("BLURRED", o.line.String(), o.owed, o.billed.quantity, o.report.String())
		}
		return ""
	}
	if least, most := p.bounds(o.line); o.billed.quantity < least || o.billed.quantity > most {
		return wrongBill
	}
	together := []outcome{o}
	switch {
	case o.removed && (o.meter.name == maximum || o.meter.name == unique) && !p.allTimely(o.line):
		return "" // judged with the next line
	case o.shares() && !p.settled(o.line):
		together = append(together, before)
	}
	var unreported quantity
	for _, o := range together {
		// An invoice item without a price tells nothing, and a line that shows more than its price's time misleads.
		if o.billed.meter == "" || o.billed.start.Before(o.start.Truncate(time.Minute)) {
			return ""
		}
		unreported += o.billed.quantity - o.owed
		switch {
		case o.report == nil:
			return wrongReport
		case o.report.Status == "differs" && len(o.report.Causes) == 0:
			return wrongReport + " (no cause)"
		}
		unreported -= o.report.Difference
	}
	if unreported != 0 {
		return wrongReport
	}
	return ""
}

func (r *Result) count(p *plan, o outcome) {
	r.Lines++
	if least, most := p.bounds(o.line); o.blurred {
		r.Blurred++
	} else if o.owed != 0 && least == o.owed && most == o.owed {
		r.Strict++
	}
	if o.billed.quantity != o.owed {
		r.Differ++
	}
}

// is reports whether Stripe's line is the model's. Stripe shows minutes.
func (l *line) is(b *billed) bool {
	return b.customer == l.customer && b.end.Truncate(time.Minute).Equal(l.end.Truncate(time.Minute)) && (b.meter == l.meter.name || b.meter == "" && l.removed)
}

func (b *billed) is(r *reported) bool {
	return r.Invoice == b.invoice && r.Meter == b.meter && r.End.Equal(b.end)
}

func (l *line) String() string {
	return fmt.Sprintf("%s of %s from %s to %s", l.meter.name, l.customer, stamp(l.start), stamp(l.end))
}
