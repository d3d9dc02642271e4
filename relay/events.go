package relay

import (
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/machine"
)

// event tells the observers of one step of a lane's work. Its slices and maps belong to the lane: an observer must
// neither change nor keep them.
//
// ORDER for one claim of an item: claimEnded, callEnded, callJudged, itemsSettled, settleEnded. An item that isn't sent
// has no callEnded or callJudged, and an outcome that isn't written has no itemsSettled.
type event interface{ isEvent() }

type (
	// claimEnded has the items of a claim that has committed. If the claim has failed, it has no items.
	claimEnded struct {
		items        []machine.Item
		woken, swept int                        // how many were found by wakes and by sweeps; 0 in Pass
		whyExhausted func(*machine.Item) string // why an item must not be sent, or ""
		during       Interval
	}
	// callEnded has the exporter's outcome for each item of a call.
	callEnded struct {
		items    []machine.Item
		outcomes []exporter.Outcome
		during   Interval
		claimed  time.Time // when the claim began, by this host's clock
		at       time.Time // when the outcomes were final
		probe    bool
	}
	// callJudged says what the lane's flow control has concluded from a call, such as a pause. Pass doesn't emit it.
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

	outcomesLate int           // number of outcomes discarded because their items were claimed again or settled
	outcomesLost int           // number of outcomes discarded because the database is another copy now
	itemInserted struct{}      // the WAL has announced a new item
	itemWoken    string        // the WAL has announced a due item; the value is "insert" or "update"
	wakesMissed  int           // number of woken items that couldn't be claimed yet
	sweepEnded   struct{}      // a sweep has read its last page
	rateWaited   time.Duration // how long the lane has waited for its own rate limit
	laneResumed  string        // the provider has passed a check; the value is the reason of the ended pause
	lanePaused   string        // the provider has failed a check; the value is the error
	laneChecked  time.Time     // the relay has made its periodic health check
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
