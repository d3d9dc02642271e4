package proof

import (
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// A failover can lose commits whose items were sent. The database then gives the same identifiers to new items, which the
// provider ignores: it keeps the lost events in their place. A repair has a window send the difference.

// LostHour is an hour whose sums differ, perhaps because of lost commits.
type LostHour struct {
	Formula         ledger.Formula
	Expected, Found decimal.Decimal
	History
	Interval time.Duration // the least time between two comparisons that make it Stable

	Accepted []*Window // with the items that wait for confirmation
	InDoubt  []*Window // with only those of them whose identifiers a lost history may have used

	Uncertain    bool // it has uncertain items
	SearchFailed bool // the provider's search for its items in doubt has failed
	Shared       bool // its sum also covers another name of the customer, or items or levels of several databases
}

// History is what has been recorded about an hour that differs.
type History struct {
	Stable       bool // two comparisons, an interval apart, have found the same sums
	LossIsRecent bool // the provider's sum may still lack what the latest lost history has sent, such as a repair
	// Acknowledged reports that weir's sum has a surplus that a person has accepted, or lacks a repair that was undone.
	Acknowledged      bool
	Repaired          bool            // ever
	RepairedSinceLoss bool            // since the latest loss of commits
	Billed            decimal.Decimal // what its repairs have sent, all together
}

// Settled reports whether a plan may be carried out now. The provider's sums follow the events, and what is still on its
// way must not be billed again.
func (h History) Settled() bool { return h.Stable && !h.LossIsRecent }

// Window is some items of one window of raw usage, in their order. An item that no window has made stands alone.
type Window struct {
	Items  []Item
	Raw    bool   // a window has made the items
	Series string // their dimensions
	// Interrupted reports that the window was getting usage when commits were lost, and has sent nothing since. Other hours
	// show that there was a loss, since a planned switchover loses nothing.
	Interrupted bool
}

// Item is an accepted item.
type Item struct {
	Value    decimal.Decimal
	Accepted time.Time
	Repeated bool // the provider has said that it had the identifier already
	// Search is what the provider's search has found under the identifier: Counted for the item itself, CannotTell for
	// another event, and "" for nothing. Kept is the other event's value, if the search shows it.
	Search Verdict
	Kept   decimal.NullDecimal
}

// Plan is what relays may do about an hour.
type Plan struct {
	Obstacle Obstacle // if it isn't "", they do nothing
	// Windows move on to identifiers that no lost history can have used. Each then sends the opposite of its surplus, which
	// is how much more the provider has than its items say. Of a level, the latest window sends the level again.
	Windows   []*Window
	Surpluses []decimal.Decimal
	// NeedsOnePrice reports that nothing shows which window the difference belongs to. So the plan holds only if it makes no
	// difference to the bill which of them sends it.
	NeedsOnePrice bool
}

// Obstacle says why relays don't correct an hour. It follows the word "since".
type Obstacle string

// The obstacles.
const (
	NotRawUsage     Obstacle = "the items that the failover left in doubt don't come from raw usage"
	SharedSum       Obstacle = "the provider's sum also covers an alias of the customer, or another database"
	HasUncertain    Obstacle = "it has uncertain items"
	SearchFailed    Obstacle = "the search for its events has failed"
	WasAcknowledged Obstacle = "somebody has acknowledged a surplus in this hour"
	WasRepaired     Obstacle = "they have corrected it before, and the provider may not have counted that yet"
	LacksTooMuch    Obstacle = "the provider lacks more than lost commits can explain, as when its sums are late"
	LooksLate       Obstacle = "the provider lacks exactly the latest items, as when its sums are late"
	OtherCause      Obstacle = "something else may explain the difference"
)

// Plan returns what relays may bill, once the hour is Settled.
func (h LostHour) Plan() Plan {
	switch {
	case h.Formula == ledger.Count:
		return Plan{Obstacle: NotRawUsage}
	case h.Shared:
		return Plan{Obstacle: SharedSum}
	case h.Uncertain:
		return Plan{Obstacle: HasUncertain}
	case h.SearchFailed:
		return Plan{Obstacle: SearchFailed}
	case h.Acknowledged:
		return Plan{Obstacle: WasAcknowledged}
	}
	windows, obstacle := h.causes()
	switch {
	case obstacle != "":
		return Plan{Obstacle: obstacle}
	case h.Formula == ledger.Last:
		return Plan{Windows: windows}
	case h.lacksTooMuch(windows):
		return Plan{Obstacle: LacksTooMuch}
	case h.looksLate():
		return Plan{Obstacle: LooksLate}
	}
	if surpluses := h.BySearch(windows); surpluses != nil {
		return Plan{Windows: windows, Surpluses: surpluses}
	}
	if h.hasOtherCause(windows) {
		return Plan{Obstacle: OtherCause}
	}
	surpluses := make([]decimal.Decimal, len(windows))
	surpluses[0] = h.Found.Sub(h.Expected)
	return Plan{Windows: windows, Surpluses: surpluses, NeedsOnePrice: true}
}

// causes returns the windows that may have caused the difference.
func (h LostHour) causes() ([]*Window, Obstacle) {
	if h.RepairedSinceLoss {
		return h.causesSinceRepair()
	}
	if h.Found.IsZero() && len(h.repeatedSince()) == 0 {
		return nil, LacksTooMuch // nothing shows that the provider counts such events at all
	}
	if windows := h.ignored(); len(windows) > 0 {
		return windows, ""
	}
	if windows := h.interrupted(); len(windows) > 0 {
		return windows, ""
	}
	return nil, NotRawUsage
}

// causesSinceRepair needs news. The earlier correction may be late or dropped, and must not be sent again and again.
func (h LostHour) causesSinceRepair() ([]*Window, Obstacle) {
	if h.lacksCredits() {
		return nil, WasRepaired
	}
	if windows := h.repeatedSince(); len(windows) > 0 {
		return windows, ""
	}
	if windows := h.countedLate(); len(windows) > 0 {
		return windows, ""
	}
	return nil, WasRepaired
}

func (h LostHour) hasSurplus() bool { return h.Found.GreaterThan(h.Expected) }

// lacksCredits reports that the provider's surplus may be negative items that it hasn't counted, such as an earlier refund.
func (h LostHour) lacksCredits() bool {
	var credits []decimal.Decimal // as what the sum would have more without them
	for _, w := range h.Accepted {
		for _, item := range w.Items {
			if item.Value.IsNegative() && !item.Repeated {
				credits = append(credits, item.Value.Neg())
			}
		}
	}
	return h.hasSurplus() && (len(credits) > mostCombined || combine(credits, h.Expected, h.Found).count > 0)
}

// ignored returns the windows whose items the provider may have ignored as repeats.
func (h LostHour) ignored() []*Window {
	return only(h.InDoubt, func(w *Window) bool { return w.Raw || w.wasRepeated() })
}

// interrupted returns the windows whose last usage may be lost. They send nothing more, so they have no item in doubt.
func (h LostHour) interrupted() []*Window {
	if h.Formula != ledger.Sum || !h.hasSurplus() {
		return nil
	}
	return only(h.Accepted, func(w *Window) bool { return w.Raw && w.Interrupted })
}

// repeatedSince returns the windows of which the provider has reported a repeat. A repair confirms all items of its hour,
// so that report is newer than any repair.
func (h LostHour) repeatedSince() []*Window { return only(h.InDoubt, (*Window).wasRepeated) }

// countedLate returns the windows that can take back a surplus, after a repair has billed what was only late.
func (h LostHour) countedLate() []*Window {
	if !h.hasSurplus() || !h.Billed.IsPositive() {
		return nil
	}
	return only(h.Accepted, func(w *Window) bool { return w.Raw })
}

// lacksTooMuch reports that lost identifiers can't explain what the provider lacks. It ignores at most the items in doubt,
// and keeps the lost events in their place. So it lacks less than those items add up to, unless an earlier repair has made
// up for the lost events already. If it lacks more, its sums are late, or it has dropped other events.
func (h LostHour) lacksTooMuch(inDoubt []*Window) bool {
	lacks := h.Expected.Sub(h.Found)
	most := decimal.Zero
	for _, w := range inDoubt {
		for _, item := range w.Items {
			most = most.Add(decimal.Max(item.Value, decimal.Zero))
		}
	}
	if Same(lacks, most) {
		return !h.Repaired
	}
	return lacks.GreaterThan(most)
}

// looksLate reports that the provider lacks exactly the items that it has accepted after a pause. Sums that follow the events
// with a delay stand still during such a pause, so two comparisons find the same. And a repair couldn't be taken back: once
// those items are counted, the sum would pass for one that has the repair.
func (h LostHour) looksLate() bool {
	var items []Item
	for _, w := range h.Accepted {
		items = append(items, w.Items...)
	}
	slices.SortFunc(items, func(a, b Item) int { return a.Accepted.Compare(b.Accepted) })
	if !h.Repaired && h.lacksLatest(items) { // not even the lost events are in the sum
		return true
	}
	return h.lacksLatest(slices.DeleteFunc(items, func(item Item) bool { return item.Repeated }))
}

func (h LostHour) lacksLatest(items []Item) bool {
	sum := h.Found
	for i, item := range slices.Backward(items) {
		sum = sum.Add(item.Value)
		followsPause := i == 0 || item.Accepted.Sub(items[i-1].Accepted) >= h.Interval
		if followsPause && Roughly(h.Expected, sum) {
			return true
		}
	}
	return false
}

// BySearch returns the surplus of each window by the events that the provider's search has found, or nil unless those make
// up the hour's difference.
func (h LostHour) BySearch(windows []*Window) []decimal.Decimal {
	surpluses := make([]decimal.Decimal, len(windows))
	for i, w := range windows {
		for _, item := range w.Items {
			if item.Kept.Valid {
				surpluses[i] = surpluses[i].Add(item.Kept.Decimal.Sub(item.Value))
			}
		}
	}
	if h.Formula != ledger.Sum || !Roughly(decimal.Sum(h.Expected, surpluses...), h.Found) {
		return nil
	}
	return surpluses
}

// hasOtherCause reports whether the difference may come from something else than the windows' lost items: the provider's
// search has found nothing amiss, or it may have dropped a few items of another series or of the application.
func (h LostHour) hasOtherCause(lost []*Window) bool {
	mayDiffer := func(w *Window) bool { return !w.arrivedIntact(h.hasSurplus()) }
	if !slices.ContainsFunc(lost, mayDiffer) {
		return true
	}
	series := map[string]bool{}
	for _, w := range lost {
		series[w.Series] = true
	}
	var others []decimal.Decimal // as what the sum would lack without them
	for _, w := range h.Accepted {
		if w.wasRepeated() || w.Raw && series[w.Series] {
			continue
		}
		for _, item := range w.Items {
			others = append(others, item.Value.Neg())
		}
	}
	// Among many items, some combination makes nearly any amount, so that would prove nothing.
	return len(others) <= mostCombined && combine(others, h.Expected, h.Found).mayUse(others)
}

// arrivedIntact reports whether the search shows that a window hasn't caused a difference. A lost history may have sent
// the same first item and then further ones, so a single item doesn't rule out a surplus.
func (w *Window) arrivedIntact(surplus bool) bool {
	if surplus && len(w.Items) == 1 || w.Items[0].Search != Counted {
		return false
	}
	return !slices.ContainsFunc(w.Items, func(item Item) bool { return item.Search == CannotTell })
}

func (w *Window) wasRepeated() bool {
	return slices.ContainsFunc(w.Items, func(item Item) bool { return item.Repeated })
}

func only(windows []*Window, keep func(*Window) bool) []*Window {
	return slices.DeleteFunc(slices.Clone(windows), func(w *Window) bool { return !keep(w) })
}
