package experiments

import (
	"net/http"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/delivery/stripe/account"
	"github.com/weir-relay/weir/internal/delivery/stripe/evidence"
	"github.com/weir-relay/weir/machine"
)

// hoursAgo names the hour of a case, counted back from the hour in which the run began.
type hoursAgo int

const (
	presentHour hoursAgo = iota // has the first events and the last one
	earlierHour
	repeatHour
	correctionHour
	fractionHour
	cancelHour
	batchHour
	streamRepeatHour
	mixedBatchHour
	otherRouteHour
	streamCancelHour
	streamZeroHour
	streamNegativeHour
	streamFractionHour
	oldestRecentHour = streamFractionHour

	backlogHour hoursAgo = 34 * 24
)

// Each of these values exceeds all smaller usage together, so the present sum shows whether it has that event.
const (
	soonValue = 500  // of the event that is dated ahead
	lastValue = 1000 // of the last event
)

// observation is what an experiment has seen so far.
type observation struct {
	streamOnly bool // the lane has stream: true
	meter      account.Meter

	first     delivery        // the latest of the events that wait for the new meter
	firstSent int64           // how many of them Stripe has accepted, or may have despite an error
	firstSum  decimal.Decimal // what the sums had of them, before anything else was sent

	earlier, backlog           delivery
	original, replay, repeat   delivery // one event, with the same Idempotency-Key, and with another
	charge, correction         delivery
	fraction                   delivery
	soon, tooNew, tooOld       delivery
	noMeter, noCustomer        delivery
	batch                      delivery
	streamed, streamedAgain    delivery
	mixedBatch                 delivery // its first event has no customer
	kept, mistaken             delivery
	cancellation, cancelsAgain delivery
	mistakeCounted             bool // the sums had the mistaken event before it was cancelled
	last                       delivery

	sentSingly, otherRoute                     delivery // one event, as a single call and then in a batch
	streamMistake                              delivery // its first event is the one to cancel
	streamMistakeCounted                       bool
	streamCancellation                         delivery
	streamZero, streamNegative, streamFraction delivery // the first event of each has that value

	probe, streamProbe probe

	sums        map[hoursAgo]decimal.Decimal
	sumsFailure failedRead
	lastTook    time.Duration // how long Stripe took to count the last event
	lastCounted time.Time     // when the sums first had it; zero until then
	sumsRead    time.Time

	reports        map[string]*evidence.ErrorReport // by id
	reportsFailure failedRead
	reportsRead    time.Time

	// patience is how long after the last event's counting a missing sum or report differs.
	patience time.Duration
}

// failedRead is why the latest read has failed. It is zero after a success.
type failedRead struct {
	err    error
	status int
	isJSON bool // as Stripe's own replies are
}

// denied reports whether Stripe has refused the key.
func (f failedRead) denied() bool {
	return f.status == http.StatusUnauthorized || f.status == http.StatusForbidden
}

// lacksPermission reports whether Stripe itself, and no proxy, has forbidden the read to a key that it knows.
func (f failedRead) lacksPermission() bool {
	return f.status == http.StatusForbidden && f.isJSON
}

// lasting reports whether Stripe has refused the read, or has answered what weir can't read.
func (f failedRead) lasting() bool { return f.err != nil && !isPassing(f.status) }

// presentSum returns the usage since the run's first hour began, which may have ended by now.
func (o *observation) presentSum() decimal.Decimal {
	var sum decimal.Decimal
	for hour, value := range o.sums {
		if hour <= presentHour {
			sum = sum.Add(value)
		}
	}
	return sum
}

// sinceLastCounted returns how long Stripe had counted the last event at some time, or 0.
func (o *observation) sinceLastCounted(at time.Time) time.Duration {
	if o.lastCounted.IsZero() {
		return 0
	}
	return at.Sub(o.lastCounted)
}

// probe is the result of the request with which a lane checks an outage. It is zero if the run didn't get that far.
type probe struct {
	made   bool
	err    error
	status int // of the last reply
}

// delivery is what the exporter has made of a call. It is zero if the run didn't get that far.
type delivery struct {
	exporter.Outcome
	item   machine.Item
	status int // of the last reply
}

func (d delivery) accepted() bool { return d.Kind == exporter.Accepted }

// keyRefused reports whether Stripe refuses the key, for all items or only for such a one.
func (d delivery) keyRefused() bool {
	return d.Health == exporter.Unauthorized || d.Health == exporter.NotCalled && d.status == http.StatusForbidden
}

// failedInPassing reports whether the outcome is about the connection or Stripe's state, rather than the item or the key.
func (d delivery) failedInPassing() bool {
	if d.Kind != exporter.Retry || d.keyRefused() {
		return false
	}
	return d.Health != exporter.Healthy || isPassing(d.status)
}
