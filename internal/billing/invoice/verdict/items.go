package verdict

import (
	"cmp"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// An item can be too old for the provider, but a debt has no timestamp. So the policy abandons such an item, which
// stays owed, and settles it like other usage that has missed its line.

// The reasons for which the policy abandons an item. They are stored, and tell the two cases apart.
const (
	ExpiredLater  = "it is too old to send, and is settled with its billing period"
	ExpiredInTime = "it is too old to send, and is carried within its billing period"
)

// neverSent reports whether an item was abandoned before any attempt.
func neverSent(it *ledger.Entry) bool { return it.Abandoned && it.Attempted.IsZero() }

func expired(it *ledger.Entry) bool { return it.GivenUp == ExpiredLater || StandsAlone(it) }

// StandsAlone reports whether an item is a debt of its own. Its line was still open, and gets the carry in its place.
func StandsAlone(it *ledger.Entry) bool { return it.GivenUp == ExpiredInTime }

// fate returns the group of an item for a line.
func fate(it *ledger.Entry, l *feeds.Line) group {
	tooLate := !l.Estimated && it.Attempted.After(l.Fixed.Add(time.Second)) // the provider's times are whole seconds
	untried := it.Attempted.IsZero() || tooLate
	switch {
	case it.Lacking != "":
		return group{code: Code(it.Lacking), sure: true}
	case expired(it):
		return group{code: tooOld, sure: true}
	case it.GivenUp != "":
		return group{code: customerGone, sure: true}
	case it.Abandoned:
		return group{code: Abandoned}
	case it.State.Open():
		return group{code: Unsent, sure: untried}
	case it.State == machine.Quarantined:
		return group{code: Quarantined, sure: untried}
	case it.State == machine.Rejected:
		return group{code: Rejected, sure: true}
	case it.Accepted.IsZero(): // without an attempt, another copy of the database may have sent it
		return group{code: Uncertain, sure: tooLate}
	case it.Accepted.After(l.Fixed):
		return group{code: Late, sure: tooLate}
	case it.Accepted.After(l.Fixed.Add(-feeds.Lag)):
		return group{code: JustBefore}
	case it.Accepted.After(l.Drafted):
		return group{code: DuringGrace}
	case it.Accepted.After(l.Drafted.Add(-feeds.Lag)):
		return group{code: JustBefore, draft: true}
	}
	return group{}
}

const (
	// longWait is more than an item needs to be sent, unless weir holds it or can't send at all.
	longWait = 10 * time.Minute
	// young is an age at which every provider takes an item.
	young = 30 * 24 * time.Hour
)

// hasWaited reports whether weir had an item long before the provider got it, or until it was too old.
func hasWaited(it *ledger.Entry) bool {
	if expired(it) {
		return it.InsertedAt.Sub(it.At) < young
	}
	return it.Accepted.Sub(ledger.Later(it.InsertedAt, it.At)) > longWait
}

// Itemized reports whether the line's causes tell of each item whether the line has it.
func (r *Result) Itemized() bool {
	vague := func(c Cause) bool { return c.Possible || c.Code == LessAtProvider || c.Code == MoreAtProvider }
	return r.Status != NotCompared && !slices.ContainsFunc(r.Causes, vague)
}

// Misses reports whether an Itemized line lacks an item of its period.
func (r *Result) Misses(it *ledger.Entry) bool {
	g := fate(it, (*feeds.Line)(&r.Facts.Line))
	return g.sure || g.code != "" && r.HasCause(g.code)
}

// TotalOf returns all that an entry stands for. Only a level needs its time, and keeping the latest values takes a search.
func TotalOf(e *ledger.Entry, f ledger.Formula) ledger.Total {
	event := ledger.Event{Value: e.Value}
	if f == ledger.Last {
		event.At = e.At
		event.Rank = e.Rank()
	}
	total := e.Rest()
	total.Add(event)
	return total
}

// UnitsOf returns what an entry adds to a line.
func UnitsOf(e *ledger.Entry, f ledger.Formula) decimal.Decimal {
	if f == ledger.Count {
		return decimal.NewFromInt(1)
	}
	return e.Value
}

// Most items were accepted in time, and lie well within a period. Only their total matters, so the database adds them
// up. Each reader says where it tells items apart.

// Runs returns runs whose items have the same fate for each line, and are on the same side of each bound. A level
// needs all values of its latest time.
func Runs(lines []*Result, confirmed bool) *ledger.Runs {
	spans := map[string][]ledger.Span{}
	levels := map[string]bool{}
	for _, l := range lines {
		levels[l.Meter] = levels[l.Meter] || l.Facts.Formula == ledger.Last
		timely := ledger.Earlier(l.Drafted, l.Fixed).Add(-feeds.Lag)
		timely = ledger.Earlier(timely, cmp.Or(l.Facts.Until, timely))
		for _, name := range l.Names() {
			spans[name] = append(spans[name],
				CutAt(cmp.Or(l.Facts.Follows.End, l.InvoiceStart)),
				ledger.Span{Start: l.Start, End: l.Start.Add(time.Minute)},
				ledger.Span{Start: l.Start, End: l.End, AcceptedBy: timely, Confirmed: confirmed},
				ledger.Span{Start: l.End, End: l.End.Add(time.Minute)})
		}
	}
	return &ledger.Runs{Spans: spans, Suffices: func(e *ledger.Entry) bool { return !e.Run.Tied || !levels[e.Meter] }}
}

// CutAt returns the empty span that ends a run at a time.
func CutAt(t time.Time) ledger.Span { return ledger.Span{Start: t, End: t} }
