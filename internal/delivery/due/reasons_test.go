package due

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/machine"
)

// stalledLane returns a lane that can't send until resume is called, and has one item to probe with.
func stalledLane() (l *Lane, resume func()) {
	_, l = newTestLane(nil, machine.PerKey)
	canSend := false
	l.config.CanSend = func() bool { return canSend }
	l.queueForTurn(&machine.Item{ID: 1}, Wake{ID: 1})
	return l, func() { canSend = true }
}

// A sweep that has waited for a stalled lane is not lost.
func TestSweepsWaitOnlyWhileALaneIsStalled(t *testing.T) {
	for why, reason := range reasons {
		if reason.cause == "" {
			t.Errorf("the table lacks reason %d", why)
		}
		for _, end := range []string{"it sends again", "no item is left"} {
			l, resume := stalledLane()
			l.Sweep(Reason(why))
			if l.SweepDue(time.Now()) == reason.canWait {
				t.Errorf("%s: want a sweep at once: %t", reason.cause, !reason.canWait)
			}
			if end == "it sends again" {
				resume()
			} else {
				l.Newest(1, func(string) int { return 1 })
			}
			if !l.SweepDue(time.Now()) {
				t.Errorf("%s: no sweep, although %s", reason.cause, end)
			}
		}
	}
}

// The items of a large transaction may be the ones that get through, so a stalled lane learns of them without a sweep.
func TestStalledLaneTakesALargeTransactionByItsIDs(t *testing.T) {
	l, _ := stalledLane()
	var ids []int64
	for id := range int64(500) {
		ids = append(ids, id+2)
	}
	l.Found(ids)
	if got := l.State(); got != (State{Ready: 501}) {
		t.Errorf("got %+v, want all items ready, and no sweep", got)
	}
}
