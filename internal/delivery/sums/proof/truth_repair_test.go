package proof_test

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
)

// lostHour is all that happens to an hour after a failover that has lost commits.
type lostHour struct {
	dice
	stream  bool // the provider doesn't report repeats
	drops   bool // it drops some events after accepting them
	windows []*trueWindow
	story   strings.Builder

	now        time.Time
	events     []event // that the provider bills, in the order of their arrival
	shownUntil time.Time
	used       int64 // by the database's rows
	repairs    int64 // what they have added to the bill
	lostCredit bool  // the provider has dropped or ignored a credit since the first repair, which is no repair's fault
	// cancelOut reports that a late sum has had usage twice and lacked its repair, and so has agreed.
	cancelOut bool

	confirmed int64 // what weir no longer compares item by item
	history   proof.History
	last      [2]int64 // the sums of the latest comparison, if they differed
}

type event struct {
	value   int64
	arrived time.Time
}

// interval is the time between two comparisons.
const interval = 15 * time.Minute

// trueWindow is a window of the hour.
type trueWindow struct {
	series   string
	lost     []int64 // what the lost history has sent under its next identifiers
	resumed  bool    // it has sent something since the failover
	accepted []proof.Item
	inDoubt  []int // the indexes of those that are in doubt
}

func (h *lostHour) say(format string, args ...any) {
	fmt.Fprintf(&h.story, "\n\t"+h.now.Format("15:04:05 ")+format, args...)
}

// sumUntil adds up the events that have arrived by a time.
func (h *lostHour) sumUntil(t time.Time) (total int64) {
	for _, e := range h.events {
		if !e.arrived.After(t) {
			total += e.value
		}
	}
	return total
}

func (h *lostHour) bill() int64 { return h.sumUntil(h.now) }

// pass lets a little time pass, and now and then a lot.
func (h *lostHour) pass() {
	h.now = h.now.Add(time.Duration(1+h.IntN(30)) * time.Second)
	if h.oneIn(4) {
		h.now = h.now.Add(time.Duration(h.IntN(40)) * time.Minute)
	}
}

// send has a window make an item, which the provider accepts. It reports whether the provider will bill it.
func (h *lostHour) send(w *trueWindow, value int64, afterLoss bool) (billed bool) {
	ignored := afterLoss && len(w.lost) > 0
	if ignored {
		w.lost = w.lost[1:]
	}
	billed = !ignored && !(h.drops && h.oneIn(6))
	if billed {
		h.events = append(h.events, event{value: value, arrived: h.now})
	} else if value < 0 && h.history.Repaired {
		h.lostCredit = true
	}
	if afterLoss && (h.stream || ignored) {
		w.inDoubt = append(w.inDoubt, len(w.accepted))
	}
	w.resumed = w.resumed || afterLoss
	item := proof.Item{Value: decimal.NewFromInt(value), Accepted: h.now, Repeated: ignored && !h.stream}
	w.accepted = append(w.accepted, item)
	h.say("%s sends %d: ignored %t, billed %t", w.series, value, ignored, billed)
	return billed
}

func (h *lostHour) use(w *trueWindow, items int, afterLoss bool) {
	for range items {
		h.pass()
		value := h.value()
		if afterLoss && len(w.lost) > 0 && h.oneIn(2) { // the same rows make the same item
			value = w.lost[0]
		}
		h.used += value
		h.send(w, value, afterLoss)
	}
}

// failOver plays the hour up to its first comparison.
func (d dice) failOver() *lostHour {
	h := &lostHour{dice: d, stream: d.oneIn(3), drops: d.oneIn(5), now: time.Unix(0, 0).UTC()}
	for i := range 1 + d.IntN(3) {
		h.windows = append(h.windows, &trueWindow{series: fmt.Sprint("series ", i)})
		h.use(h.windows[i], d.IntN(3), false)
	}
	for _, w := range h.windows {
		for range d.IntN(3) {
			h.now = h.now.Add(time.Second)
			value := d.value()
			w.lost = append(w.lost, value)
			h.events = append(h.events, event{value: value, arrived: h.now})
			h.say("the lost history sends %d for %s", value, w.series)
		}
	}
	for _, w := range h.windows {
		h.use(w, d.few(3), true)
	}
	return h
}

// seen returns what weir can see of the hour, and the window that each of the rules' windows stands for.
func (h *lostHour) seen() (proof.LostHour, map[*proof.Window]*trueWindow) {
	hour := proof.LostHour{Formula: ledger.Sum, Found: decimal.NewFromInt(h.sumUntil(h.shownUntil)), History: h.history}
	hour.Interval = interval
	hour.Expected = decimal.NewFromInt(h.confirmed)
	windowOf := map[*proof.Window]*trueWindow{}
	for _, w := range h.windows {
		accepted := &proof.Window{Items: w.accepted, Raw: true, Series: w.series, Interrupted: !w.resumed}
		inDoubt := &proof.Window{Raw: true, Series: w.series}
		windowOf[accepted] = w
		windowOf[inDoubt] = w
		for _, item := range w.accepted {
			hour.Expected = hour.Expected.Add(item.Value)
		}
		for _, i := range w.inDoubt {
			inDoubt.Items = append(inDoubt.Items, w.accepted[i])
		}
		if len(accepted.Items) > 0 {
			hour.Accepted = append(hour.Accepted, accepted)
		}
		if len(inDoubt.Items) > 0 {
			hour.InDoubt = append(hour.InDoubt, inDoubt)
		}
	}
	return hour, windowOf
}

func (h *lostHour) confirm(found int64) {
	h.confirmed = found
	for _, w := range h.windows {
		w.accepted = nil
		w.inDoubt = nil
	}
}

// compare is one comparison by a relay. It returns an error if a repair bills more than it may.
func (h *lostHour) compare() error {
	hour, windowOf := h.seen()
	sums := [2]int64{hour.Expected.IntPart(), hour.Found.IntPart()}
	hour.Stable = sums == h.last
	h.last = sums
	if sums[0] == sums[1] {
		h.cancelOut = h.cancelOut || h.history.Repaired && sums[1] != h.bill()
		h.confirm(sums[1])
		return nil
	}
	plan := hour.Plan()
	h.say("weir has sent %d, and the provider shows %d of %d: %s", sums[0], sums[1], h.bill(), plan.Obstacle)
	if plan.Obstacle != "" || !hour.Settled() {
		return nil
	}
	wasLate := sums[1] != h.bill()
	h.confirm(sums[1])
	h.history.Repaired = true
	h.history.RepairedSinceLoss = true
	for i, w := range plan.Windows {
		windowOf[w].lost = nil
		h.repair(windowOf[w], -plan.Surpluses[i].IntPart())
	}
	if sums[0] < sums[1] {
		return nil // a refund
	}
	over := h.bill() - h.used
	if over > 0 && (!wasLate || sums[0]-sums[1] > valueOf(hour.InDoubt)) {
		return fmt.Errorf("the repair takes the bill %d above what was used", over)
	}
	return nil
}

func (h *lostHour) repair(w *trueWindow, amount int64) {
	if amount == 0 {
		return
	}
	h.history.Billed = h.history.Billed.Add(decimal.NewFromInt(amount))
	if h.send(w, amount, true) {
		h.repairs += amount
	}
}

// valueOf returns what some items would add to a bill, without their credits.
func valueOf(windows []*proof.Window) (total int64) {
	for _, w := range windows {
		for _, item := range w.Items {
			total += max(item.Value.IntPart(), 0)
		}
	}
	return total
}

// play compares the hour while the sums are late and lost rows are recorded again, and then until nothing changes.
func (h *lostHour) play() error {
	var delay time.Duration // by which the sums follow the events
	var stalled time.Time   // or when they have stopped following them
	switch h.IntN(3) {
	case 1:
		delay = time.Duration(h.IntN(180)) * time.Minute
	case 2:
		stalled = h.now.Add(-time.Duration(h.IntN(3600)) * time.Second)
	}
	catchesUp := h.IntN(20)
	for round := range 26 {
		h.now = h.now.Add(interval)
		h.shownUntil = h.now
		if round < catchesUp {
			h.shownUntil = cmp.Or(stalled, h.now.Add(-delay))
		}
		if err := h.compare(); err != nil {
			return err
		}
		if round < 10 && h.oneIn(8) {
			h.use(h.windows[h.IntN(len(h.windows))], 1, true)
		}
	}
	if over := h.bill() - h.used; over > 0 && h.repairs > 0 && !h.lostCredit && !h.cancelOut {
		return fmt.Errorf("repairs have added %d, and the bill stays %d above what was used", h.repairs, over)
	}
	return nil
}

func TestRepairsAgainstTheTruth(t *testing.T) {
	seen := map[string]uint64{}
	eachSeed(t, func(d dice) error {
		h := d.failOver()
		if err := h.play(); err != nil {
			return fmt.Errorf("%w%s", err, &h.story)
		}
		switch exact := h.bill() == h.used; {
		case h.cancelOut && h.bill() > h.used:
			seen["left to the invoice"]++
		case exact && h.history.Repaired:
			seen["repaired"]++
		case !exact:
			seen["left to a person"]++
		}
		return nil
	})
	wantVariety(t, seen, "repaired", "left to a person")
	if n := seen["left to the invoice"]; n > *seeds/1000 {
		t.Errorf("in %d hours, only the invoice shows that a repair has billed too much", n)
	}
}
