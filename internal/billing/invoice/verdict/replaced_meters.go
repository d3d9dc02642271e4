package verdict

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// A meter can be deactivated, and a new one given its event name. Items know only that name, so both are one meter
// here, and a move from one's price to the other's is a change of price. But a line of the deactivated meter lacks
// whatever arrived after that.

// closedAt reports whether the line's meter was deactivated before a time. The provider's times are whole seconds.
func (t *Tally) closedAt(at time.Time) bool {
	return !t.Facts.Until.IsZero() && at.After(t.Facts.Until.Add(time.Second))
}

// wasActiveFor reports whether an item has arrived, or can still arrive, before the line's meter is deactivated.
func (t *Tally) wasActiveFor(it *ledger.Entry) bool {
	return t.Facts.Until.IsZero() || !it.Accepted.IsZero() && !t.closedAt(it.Accepted)
}

// leavesToNamesake reports whether the line of another meter with the same event name is the one to bill an item.
func (t *Tally) leavesToNamesake(it *ledger.Entry) bool {
	return slices.ContainsFunc(t.namesakes, func(other *Tally) bool {
		isEarlier := !other.Facts.Until.IsZero() && !other.Facts.Until.After(cmp.Or(t.Facts.Until, other.Facts.Until))
		return other.Span().Has(it.At) && other.wasActiveFor(it) && (isEarlier || !t.wasActiveFor(it))
	})
}

// fate returns the group of an item for the line.
func (t *Tally) fate(it *ledger.Entry) group {
	g := fate(it, &t.Line)
	inTime := g.code == "" || g.code == JustBefore || g.code == DuringGrace
	if inTime && t.closedAt(it.Accepted) {
		return group{code: meterReplaced, sure: t.closedAt(it.Attempted)}
	}
	return g
}
