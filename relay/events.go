package relay

import (
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/machine"
)

// event is a step of a lane. Its slices and maps belong to the lane: an observer neither changes nor keeps them.
//
// ORDER for one claim of an item: claimEnded, callEnded, callJudged, itemsSettled, settleEnded. An item that
// isn't sent has no call, and an outcome that isn't written no itemsSettled.
type event interface{ isEvent() }

type (
	// claimEnded has the items of a claim that has committed, and none if it has failed.
	claimEnded struct {
		items        []machine.Item
		woken, swept int                        // how many of them wakes and sweeps have found; Pass uses neither
		spent        func(*machine.Item) string // why an item must not be sent, or ""
		during       Interval
	}
	// callEnded has the exporter's outcome for each item of a call.
	callEnded struct {
		items    []machine.Item
		outcomes []exporter.Outcome
		during   Interval
		claimed  time.Time // by this host's clock
		at       time.Time // when the outcomes were final
		probe    bool
	}
	// callJudged says what a call has changed in the lane's flow. The calls of Pass aren't judged.
	callJudged struct {
		callEnded
		schedule.News
	}
	// itemsSettled has the items that a statement has moved to state.
	itemsSettled struct {
		state machine.State
		ids   []int64
		codes map[int64]string // of the outcomes that weren't accepted
	}
	// settleEnded says that the outcomes of batch are written or given up, except for those in waiting.
	settleEnded struct {
		batch, waiting []settlement
		began          time.Time
	}

	outcomesLate int           // so many were given up, since their items were claimed again or settled
	outcomesLost int           // so many were given up, since the database is another copy
	itemInserted struct{}      // the stream has announced a new item
	itemWoken    string        // the stream has announced a due item, by "insert" or "update"
	wakesMissed  int           // so many woken items couldn't be claimed yet
	sweepEnded   struct{}      // a sweep has read its last page
	rateWaited   time.Duration // the lane has waited so long for its own rate limit
	laneResumed  string        // a check of the provider has ended the pause that had this reason
	lanePaused   string        // the provider has failed a check, with this error
	laneChecked  time.Time     // the relay has made its periodic check
)

func (claimEnded) isEvent()   {}
func (callEnded) isEvent()    {}
func (itemsSettled) isEvent() {}
func (settleEnded) isEvent()  {}
func (outcomesLate) isEvent() {}
func (outcomesLost) isEvent() {}
func (itemInserted) isEvent() {}
func (itemWoken) isEvent()    {}
func (wakesMissed) isEvent()  {}
func (sweepEnded) isEvent()   {}
func (rateWaited) isEvent()   {}
func (laneResumed) isEvent()  {}
func (lanePaused) isEvent()   {}
func (laneChecked) isEvent()  {}

// Interval is when a step began and ended, by the relay's clock.
type Interval struct{ Began, Ended time.Time }

// Duration returns how long the step took.
func (i Interval) Duration() time.Duration { return i.Ended.Sub(i.Began) }
