package experiments

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/stripe/connection"
	"github.com/weir-relay/weir/internal/delivery/stripe/evidence"
	"github.com/weir-relay/weir/machine"
)

const (
	newMeterPatience = 2 * time.Minute // how long a new meter may refuse events
	resendEvery      = time.Minute     // until a new meter has counted an event
	leastPatience    = 5 * time.Minute // see observation.patience
	longestPause     = 10 * time.Second
	progressEvery    = 30 * time.Second
)

// experiment sends the cases to Stripe, and reads what became of them.
type experiment struct {
	config  Config
	name    string // of the customer and of the meter's events
	single  *stripe.Exporter
	stream  exporter.Probed
	replies *recorder

	customer   string
	clockAhead time.Duration // how far Stripe's clock is ahead of this machine's
	began      time.Time     // by Stripe's clock
	deadline   time.Time     // of all waiting
	seen       observation
}

// now returns the time by Stripe's clock.
func (x *experiment) now() time.Time { return time.Now().Add(x.clockAhead) }

func (x *experiment) startOf(hour hoursAgo) time.Time {
	return x.began.Truncate(time.Hour).Add(-time.Duration(hour) * time.Hour)
}

// usageIn returns usage in the middle of a past hour.
func (x *experiment) usageIn(hour hoursAgo, value string) fields {
	return x.usage(x.startOf(hour).Add(30*time.Minute), value)
}

// run does all steps. It returns an error only if ctx has ended.
func (x *experiment) run(ctx context.Context) error {
	x.began = x.now()
	x.deadline = time.Now().Add(x.config.Wait)
	x.seen.streamOnly = x.config.Lane.Stream
	x.seen.patience = max(leastPatience, x.config.Wait/3)
	x.seen.sums = map[hoursAgo]decimal.Decimal{}
	x.seen.reports = map[string]*evidence.ErrorReport{}

	countingTook := x.awaitMeter(ctx)
	if !x.seen.first.accepted() || ctx.Err() != nil {
		return context.Cause(ctx)
	}
	x.config.Progress("Sending the test events.")
	x.sendUsage(ctx)
	x.sendRefusable(ctx)
	x.sendBatches(ctx)
	x.compareRoutes(ctx)
	x.cancelMistakes(ctx, countingTook)
	x.checkForOutage(ctx)
	x.sendMixedBatch(ctx) // late, so that its failure has a report of its own: a report names only samples
	x.awaitVerdicts(ctx)
	return context.Cause(ctx)
}

// awaitMeter sends events until Stripe's sums have one, and returns how long that took. It returns 0 if they have none.
func (x *experiment) awaitMeter(ctx context.Context) time.Duration {
	o := &x.seen
	began := time.Now()
	var sent time.Time
	x.poll(ctx, "the new meter to count an event", x.deadline, func() bool {
		if !o.first.accepted() || time.Since(sent) >= resendEvery {
			sent = time.Now()
			d := x.send(ctx, x.usage(x.began, "1"))
			if d.accepted() || d.failedInPassing() {
				o.firstSent++
			}
			if !o.first.accepted() {
				o.first = d
			}
		}
		if !o.first.accepted() {
			return o.first.Health == exporter.Unauthorized || time.Since(began) >= newMeterPatience
		}
		x.readSums(ctx)
		o.firstSum = o.presentSum()
		unreadable := o.sumsFailure.lasting() && time.Since(began) >= newMeterPatience
		return !o.firstSum.IsZero() || o.sumsFailure.denied() || unreadable
	})
	if o.firstSum.IsZero() {
		return 0
	}
	return time.Since(began)
}

// sendUsage sends the cases that Stripe should accept. The table of assumptions has their sums.
func (x *experiment) sendUsage(ctx context.Context) {
	o := &x.seen
	o.kept = x.send(ctx, x.usageIn(cancelHour, "10"))
	o.mistaken = x.send(ctx, x.usageIn(cancelHour, "1"))

	o.earlier = x.send(ctx, x.usageIn(earlierHour, "3"))
	o.backlog = x.send(ctx, x.usageIn(backlogHour, "4"))
	o.fraction = x.send(ctx, x.usageIn(fractionHour, "2.25"))
	o.soon = x.send(ctx, x.usage(x.now().Add(payload.Ahead), strconv.Itoa(soonValue)))

	o.original = x.send(ctx, x.usageIn(repeatHour, "6"))
	if o.original.accepted() {
		o.replay = x.deliver(ctx, x.single, o.original.item)
		o.repeat = x.deliver(ctx, x.single, claimedAgain(o.original.item))
	}

	o.charge = x.send(ctx, x.usageIn(correctionHour, "7"))
	o.correction = x.send(ctx, x.usageIn(correctionHour, "-2"))
}

// sendRefusable sends the cases that Stripe should not bill. The exporter would hold back a timestamp that it knows to be
// out of range, so those items are claimed as by a database whose clock is wrong.
func (x *experiment) sendRefusable(ctx context.Context) {
	o := &x.seen
	past := x.now().Add(-payload.Past - 48*time.Hour) // Stripe counts calendar days
	old := x.claimed(x.usage(past, "1"))
	old.ClaimedAt = past.Add(payload.Past - time.Minute)
	o.tooOld = x.deliver(ctx, x.single, old)

	future := x.now().Add(15 * time.Minute)
	early := x.claimed(x.usage(future, "1"))
	early.ClaimedAt = future.Add(time.Minute - payload.Ahead)
	o.tooNew = x.deliver(ctx, x.single, early)

	astray := x.usage(x.now(), "1")
	astray.Meter += "_unknown"
	o.noMeter = x.send(ctx, astray)
	o.noCustomer = x.send(ctx, x.strangersUsage())
}

// sendBatches sends a full batch on the stream, and an event in two batches. Each of those has a second event, which
// shows that the batch has counted.
func (x *experiment) sendBatches(ctx context.Context) {
	o := &x.seen
	full := make([]machine.Item, fullBatch)
	for i := range full {
		full[i] = x.claimed(x.usageIn(batchHour, "1"))
	}
	o.batch = x.deliver(ctx, x.stream, full...)
	if !o.batch.accepted() {
		return
	}
	twice := x.claimed(x.usageIn(streamRepeatHour, "1"))
	o.streamed = x.deliver(ctx, x.stream, twice, x.claimed(x.usageIn(streamRepeatHour, "100")))
	o.streamedAgain = x.deliver(ctx, x.stream, claimedAgain(twice), x.claimed(x.usageIn(streamRepeatHour, "10")))
}

// compareRoutes tries on the stream what no source promises for it: an identifier that a single call has taken, an event
// that a single call will cancel, and values that aren't positive integers.
func (x *experiment) compareRoutes(ctx context.Context) {
	o := &x.seen
	if !o.batch.accepted() {
		return
	}
	o.sentSingly = x.send(ctx, x.usageIn(otherRouteHour, "10"))
	if o.sentSingly.accepted() {
		o.otherRoute = x.deliver(ctx, x.stream, o.sentSingly.item, x.claimed(x.usageIn(otherRouteHour, "2")))
	}
	o.streamMistake = x.sendBatch(ctx, streamCancelHour, "1", "10")
	o.streamZero = x.sendBatch(ctx, streamZeroHour, "0", "9")
	o.streamNegative = x.sendBatch(ctx, streamNegativeHour, "-2", "7")
	o.streamFraction = x.sendBatch(ctx, streamFractionHour, "2.25")
}

// sendBatch sends an event for each value on the stream.
func (x *experiment) sendBatch(ctx context.Context, hour hoursAgo, values ...string) delivery {
	var items []machine.Item
	for _, value := range values {
		items = append(items, x.claimed(x.usageIn(hour, value)))
	}
	return x.deliver(ctx, x.stream, items...)
}

// fullBatch is the most events that a lane sends in one call.
const fullBatch = 100

// checkForOutage makes a lane's checks. The events that follow show whether Stripe really works.
func (x *experiment) checkForOutage(ctx context.Context) {
	x.seen.probe = x.probe(ctx, x.single)
	if x.seen.batch.accepted() {
		x.seen.streamProbe = x.probe(ctx, x.stream)
	}
}

func (x *experiment) sendMixedBatch(ctx context.Context) {
	if x.seen.batch.accepted() {
		good := x.claimed(x.usageIn(mixedBatchHour, "8"))
		x.seen.mixedBatch = x.deliver(ctx, x.stream, x.claimed(x.strangersUsage()), good)
	}
}

// cancelMistakes cancels a single event twice, and then a streamed one. It first gives Stripe time to count the events:
// before that, Stripe may not find them, and a sum without them proves nothing.
func (x *experiment) cancelMistakes(ctx context.Context, countingTook time.Duration) {
	o := &x.seen
	if !o.mistaken.accepted() {
		return
	}
	until := time.Now().Add(time.Minute)
	if countingTook > 0 {
		until = time.Now().Add(countingTook + o.patience)
	}
	x.poll(ctx, "the sums to have the events that will be cancelled", until, func() bool {
		x.readSums(ctx)
		o.mistakeCounted = o.sums[cancelHour].Equal(decimal.NewFromInt(11))
		o.streamMistakeCounted = o.sums[streamCancelHour].Equal(decimal.NewFromInt(11))
		return o.mistakeCounted && (o.streamMistakeCounted || !o.streamMistake.accepted())
	})
	o.cancellation = x.cancel(ctx, o.mistaken.item)
	if !o.cancellation.accepted() {
		return
	}
	o.cancelsAgain = x.deliver(ctx, x.single, claimedAgain(o.cancellation.item))
	if o.streamMistake.accepted() {
		o.streamCancellation = x.cancel(ctx, o.streamMistake.item)
	}
}

func (x *experiment) cancel(ctx context.Context, event machine.Item) delivery {
	return x.send(ctx, fields{Meter: x.name, Cancel: event.Identifier(), ReceivedAt: event.ClaimedAt.Unix()})
}

// awaitVerdicts sends the last event, and reads sums and reports until waiting can decide nothing more.
func (x *experiment) awaitVerdicts(ctx context.Context) {
	o := &x.seen
	o.last = x.send(ctx, x.usage(x.began, strconv.Itoa(lastValue)))
	sent := time.Now()
	x.poll(ctx, "Stripe's sums and error reports", x.deadline, func() bool {
		x.readSums(ctx)
		if o.lastCounted.IsZero() && o.presentSum().GreaterThanOrEqual(decimal.NewFromInt(lastValue)) {
			o.lastCounted = o.sumsRead
			o.lastTook = o.sumsRead.Sub(sent)
		}
		x.readReports(ctx)
		return !anyPending(judge(o))
	})
}

// poll calls done, at growing intervals, until it returns true. It gives up at a time, or at the run's deadline.
func (x *experiment) poll(ctx context.Context, awaited string, until time.Time, done func() bool) {
	began := time.Now()
	var told time.Time
	for pause := time.Second; ctx.Err() == nil && !done(); pause = min(2*pause, longestPause) {
		left := min(time.Until(until), time.Until(x.deadline))
		if left <= 0 || ctx.Err() != nil {
			return
		}
		if told.IsZero() {
			x.config.Progress("Waiting for " + awaited + ".")
			told = time.Now()
		} else if time.Since(told) >= progressEvery {
			x.config.Progress(fmt.Sprintf("  still waiting after %s, for at most %s more",
				seconds(time.Since(began)), seconds(left)))
			told = time.Now()
		}
		if wait.For(ctx, min(pause, left)) != nil {
			return
		}
	}
}

func seconds(d time.Duration) string { return units.Duration(d.Round(time.Second)) }

// readSums reads the sums of all cases, unless the key may not.
func (x *experiment) readSums(ctx context.Context) {
	o := &x.seen
	if o.sumsFailure.denied() {
		return
	}
	sums := map[hoursAgo]decimal.Decimal{}
	nextHour := presentHour - 1 - hoursAgo(x.now().Sub(x.startOf(presentHour))/time.Hour)
	err := x.readHours(ctx, oldestRecentHour, nextHour, sums)
	if err == nil && o.backlog.accepted() {
		err = x.readHours(ctx, backlogHour, backlogHour, sums)
	}
	if ctx.Err() != nil {
		return
	}
	o.sumsFailure = x.failure(err)
	if err == nil {
		o.sums = sums
		o.sumsRead = time.Now()
	}
}

func (x *experiment) readHours(ctx context.Context, oldest, newest hoursAgo, into map[hoursAgo]decimal.Decimal) error {
	byStart, err := connection.Of(x.single).Records.Summaries(ctx, reconcile.SummaryRequest{
		Meter:    reconcile.Meter{ID: x.seen.meter.ID},
		Customer: x.customer,
		From:     x.startOf(oldest),
		To:       x.startOf(newest).Add(time.Hour),
	})
	for hour := newest; hour <= oldest; hour++ {
		into[hour] = byStart[x.startOf(hour).Unix()]
	}
	return err
}

// readReports reads the meter's error reports, as a lane with poll_error_reports does. A run causes less than a page.
func (x *experiment) readReports(ctx context.Context) {
	o := &x.seen
	if o.reportsFailure.lasting() {
		return
	}
	page, _, err := connection.Of(x.single).Records.ErrorReports(ctx, o.meter.ID, "")
	for _, report := range page {
		if o.reports[report.ID] != nil {
			continue
		}
		if len(report.Errors) == 0 { // a list may omit the data
			if report, err = connection.Of(x.single).Records.ErrorReport(ctx, report.ID); err != nil {
				break
			}
		}
		o.reports[report.ID] = report
	}
	if ctx.Err() != nil {
		return
	}
	o.reportsFailure = x.failure(err)
	if err == nil {
		o.reportsRead = time.Now()
	}
}

func (x *experiment) failure(err error) failedRead {
	if err == nil {
		return failedRead{}
	}
	reply := x.replies.last()
	return failedRead{err: err, status: reply.Status, isJSON: reply.Body != nil}
}
