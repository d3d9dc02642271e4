package emit

import (
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// This file gives a window's item its value and its timestamp.

// leastValue is the smallest amount that an item can bill.
var leastValue = decimal.New(1, -provider.ValueDecimals)

// itemValue returns as much of the window's change as one item can bill. The rest stays in the window.
func (w *dueWindow) itemValue() decimal.Decimal {
	return provider.EventValue(w.change.Decimal)
}

// digitsDue returns by when another item has to take the digits that itemValue leaves. They are worth next to nothing,
// so those of a sum wait for the window's next item, or for its end. Only a flush waits for all usage.
func (w *dueWindow) digitsDue(now time.Time) time.Time {
	if w.isFlushed || !w.isSum() {
		return now
	}
	return ledger.Later(now, ledger.Later(w.nextAt, w.closesAt))
}

// hasOnlyDigits reports whether all that the window has to send lies beyond the 15 digits of what it has sent.
func (w *dueWindow) hasOnlyDigits() bool {
	left := w.itemValue().Abs()
	isFraction := left.IsPositive() && left.Truncate(0).IsZero()
	return isFraction && left.Shift(provider.ValueDigits-1).LessThan(w.emitted.Abs())
}

// dating is what the timestamp of an item depends on.
type dating struct {
	usedAt time.Time // when the latest of its usage happened
	line   span      // the invoice line that has to bill it

	// Only for a last value:
	isLevel    bool
	previousAt time.Time // the timestamp of the line's latest level; zero: it has none
	echoAt     time.Time // an earlier timestamp with which the level has to be sent too; zero: none. See levels.sql.
	unchanged  bool      // the line's latest level is the same
}

// stamp returns the item's timestamp: that of its latest usage, moved as far as the item's line needs.
//
// A provider may cut its lines at an edge or at the start of the edge's minute, and give that very second to either line.
// So for an edge at 09:30:07, no item is stamped from 09:30:00 to 09:30:07. A line that is too short for this rule gets
// any time within it.
//
// A level needs a later second than the one before it. So the last safe minute is kept free for such steps.
func (d dating) stamp() time.Time {
	firstSafe := d.line.begins.Add(time.Second)
	lastSafe := d.line.ends.Truncate(time.Minute).Add(-time.Second)
	hasSafeTime := !lastSafe.Before(firstSafe) && !lastSafe.Before(d.previousAt)

	stamp := d.usedAt.Truncate(time.Second)
	if hasSafeTime && d.isLevel {
		stamp = ledger.Earlier(stamp, lastSafe.Add(-59*time.Second))
	}
	stamp = ledger.Later(stamp, d.previousAt.Add(time.Second))
	if hasSafeTime {
		stamp = ledger.Earlier(ledger.Later(stamp, firstSafe), lastSafe)
	} else {
		stamp = ledger.Earlier(stamp, d.line.ends.Add(-time.Second))
	}
	if d.unchanged && !d.echoAt.IsZero() {
		stamp = ledger.Earlier(stamp, d.echoAt)
	}
	return stamp
}
