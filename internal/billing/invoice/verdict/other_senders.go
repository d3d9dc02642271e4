package verdict

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// AddOfOtherLane adds another lane's item to each line that can have it. Call CloseOtherLanes after the last one.
func (s *Sheet) AddOfOtherLane(it *ledger.Entry) {
	for _, t := range s.named[it.Customer] {
		if t.Meter != it.Meter || !t.Span().Has(it.At) || it.Cancel != nil || t.leavesToNamesake(it) {
			continue
		}
		switch fate(it, &t.Line).code {
		case "":
			s.countOfOtherLane(t, it)
		case JustBefore, DuringGrace:
			s.doubtful[t] = append(s.doubtful[t], it)
		}
	}
}

// CloseOtherLanes adds the items that were accepted while an invoice was a draft, if its line seems to have them.
func (s *Sheet) CloseOtherLanes() {
	for t, items := range s.doubtful {
		r := read(t)
		if expected := r.value(nil); r.matches(expected) || t.formula != ledger.Last && t.Quantity.LessThan(expected) {
			continue
		}
		for _, it := range items {
			s.countOfOtherLane(t, it)
		}
	}
}

func (s *Sheet) countOfOtherLane(t *Tally, it *ledger.Entry) {
	t.onlyOfOthers = t.onlyOfOthers || len(t.cells) == 0
	t.addToCell(class{}, it)
	t.size = t.size.Add(it.Value.Abs()).Add(it.Rest().Sum)
	t.fractions = t.fractions || !it.Value.IsInteger()
	if it.SubjectKind == ledger.Window {
		s.Tenants[it.Customer][it.TenantKey] = true
	} else {
		t.byHand = true
	}
}

// Around a cutover, another job reports a part of a line. weir's number then includes what its windows have
// counted for that part.

// AddReported takes what weir has counted of the parts that another job has reported. A finding's time is the latest
// moment that is known to be that job's. Its flag says that weir was already counting when the line began.
func (s *Sheet) AddReported(found []Finding) {
	for _, f := range found {
		o := cmp.Or(f.Line.reported, &reported{})
		o.amount = o.amount.Add(f.Amount)
		o.whole = o.whole || f.Flag
		o.until = ledger.Later(o.until, f.At.Add(time.Second))
		f.Line.reported = o
		f.Line.refunds = false // the other job's part may be unknown
	}
}

// judgeShared is judge for a line that another job may have reported to. What neither the items nor weir's count of the other
// part explain is a difference only if weir has counted the whole period, or if the line has less than weir alone has sent.
func judgeShared(t *Tally, terms func(*feeds.Line) (feeds.Terms, error)) {
	o := t.reported
	foreign := len(t.cells) == 0
	if o == nil || t.formula == ledger.Last && o.until.Before(t.End) && !foreign {
		judge(t, terms)
		return
	}
	if t.formula != ledger.Last {
		c := t.cells[class{}]
		c.Plus(ledger.Total{Events: o.amount.IntPart(), Sum: o.amount})
		t.cells[class{}] = c
	}
	judge(t, terms)
	t.foreign = foreign
	if t.formula == ledger.Last {
		if t.Status == Differs {
			t.excuse("another job has reported the period's latest level")
		}
		return
	}
	if t.Status != NotCompared {
		t.Notes = append(t.Notes, fmt.Sprintf("weir's number includes %s that it counted in shadow mode, for another job to report", o.amount))
	}
	i := slices.IndexFunc(t.Causes, func(c Cause) bool { return c.Code == MoreAtProvider || c.Code == LessAtProvider })
	if i < 0 || t.Causes[i].Quantity.Neg().GreaterThan(o.amount) {
		return
	}
	rest := t.Causes[i].Quantity
	switch {
	case o.whole:
		t.Causes[i].Code = OldReporter
		t.Causes[i].Why = "because another job reported some of this period, probably with another total than weir counted " +
			"for that time"
	case len(t.Causes) == 1:
		t.Notes = t.Notes[:len(t.Notes)-1]
		t.excuse(fmt.Sprintf("another job reported some of this period, and weir only began to count during that time. "+
			"The line bills %s beyond what weir sent, and weir counted %s for the other job",
			o.amount.Add(rest), o.amount))
	default: // weir's own items lack
		t.Causes = slices.Delete(t.Causes, i, i+1)
		t.Expected.Decimal = t.Expected.Decimal.Add(rest)
		t.Difference.Decimal = t.Difference.Decimal.Sub(rest)
		t.Notes = append(t.Notes, fmt.Sprintf("weir's number also includes %s that the other job seems to have reported "+
			"beyond weir's count", rest))
	}
}
