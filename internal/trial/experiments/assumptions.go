package experiments

import "github.com/weir-relay/weir/exporter"

// assumption is something that weir relies on, and that only Stripe can confirm.
type assumption struct {
	name   string // never changes: scripts read it
	claim  string
	needs  string // the name of an earlier assumption that must hold for this one's sum to be judged, or ""
	judge  func(*observation) finding
	effect string // what it does to a bill if Stripe differs, unless the finding says so itself

	harmless bool // the bill is right either way, so a run may pass without checking it

	relied reliance
}

// reliance says which lanes rely on an assumption. For the others, weir avoids the case, so no verdict fails the run.
type reliance int

const (
	byEveryLane  reliance = iota
	byStreamOnly          // lanes with stream: true. The others stream positive integers at most
	byNoLane
)

// avoidedBy reports whether a lane never meets the case.
func (r reliance) avoidedBy(streamOnly bool) bool {
	return r == byNoLane || r == byStreamOnly && !streamOnly
}

// The assumptions that others need.
const (
	eventCounted       = "event"
	hourKept           = "hour"
	fractionKept       = "fraction"
	negativeCounted    = "correction"
	eventCancelled     = "cancellation"
	batchCounted       = "stream"
	batchRepeatIgnored = "stream_repeat"
	batchReported      = "stream_report"
)

var assumptions = []assumption{
	{
		name:   "meter",
		claim:  "A new meter has the formula and the payload keys that weir asks for",
		judge:  judgeMeter,
		effect: "weir would quarantine the usage of the meters that it creates, so none of it would be billed.",
	},
	{
		name:   eventCounted,
		claim:  "An event is accepted, and appears in the sums",
		judge:  judgeEvent,
		effect: "Usage would not be billed as it was recorded. Don't bill with this version of weir.",
	},
	{
		name:   hourKept,
		claim:  "Usage counts in the hour of its timestamp",
		needs:  eventCounted,
		judge:  func(o *observation) finding { return o.sum(earlierHour, "3", "3", o.earlier) },
		effect: "Usage that is sent later than it happened could be missing, or be on the next period's invoice.",
	},
	{
		name:   "backlog",
		claim:  "Usage that is 34 days old still counts",
		needs:  hourKept,
		judge:  func(o *observation) finding { return o.sum(backlogHour, "4", "4", o.backlog) },
		effect: "The oldest usage of a backlog or an import would not be billed.",
	},
	{
		name:   fractionKept,
		claim:  "A value with decimals counts exactly",
		needs:  hourKept,
		judge:  func(o *observation) finding { return o.sum(fractionHour, "2.25", "2.25", o.fraction) },
		effect: "Usage with decimals would be billed wrongly, or not at all. Record whole numbers, in a smaller unit.",
	},
	{
		name:  "repeat_reply",
		claim: "The reply to a repeated event says that Stripe has it",
		judge: judgeRepeatReply,
		effect: "After a lost reply, the item would become uncertain although it is billed. " +
			"A person who sends it again a day later would bill it twice.",
	},
	{
		name:   "repeat",
		claim:  "A repeated event counts once",
		needs:  hourKept,
		judge:  judgeRepeat,
		effect: "A retry after a lost reply or a crash could bill usage twice. Don't bill with this version of weir.",
	},
	{
		name:   negativeCounted,
		claim:  "A negative value lowers the sum",
		needs:  hourKept,
		judge:  func(o *observation) finding { return o.sum(correctionHour, "5", "7", o.charge, o.correction) },
		effect: "Customers would pay for usage that you have corrected. Use credit notes instead of corrections.",
	},
	{
		name:   eventCancelled,
		claim:  "A cancellation takes its event out of the sum",
		needs:  hourKept,
		judge:  judgeCancellation,
		effect: "Customers would pay for events that you have cancelled. Send a negative value instead.",
	},
	{
		name:  "cancellation_repeat",
		claim: "The reply to a repeated cancellation says that it is done",
		judge: judgeRepeatedCancellation,
		effect: "The bill stays right. After a lost reply, weir would ask you to resolve a cancellation that Stripe has " +
			"already made.",

		harmless: true,
	},
	{
		name:   "near_future",
		claim:  "A timestamp 4 minutes ahead is accepted, and counts",
		needs:  hourKept,
		judge:  judgeNearFuture,
		effect: "Usage from a clock that is slightly ahead would be billed later, be held until you send it again, or be lost.",
	},
	{
		name:   "future",
		claim:  "A timestamp 15 minutes ahead is refused, and weir retries it",
		judge:  func(o *observation) finding { return refusedAs(o.tooNew, exporter.Retry, "timestamp_in_future") },
		effect: "If the database's clock is ahead, usage would stay unbilled until a person sends it again.",
	},
	{
		name:  "too_old",
		claim: "A timestamp 37 days old is refused as too old",
		judge: func(o *observation) finding {
			return refusedAs(o.tooOld, exporter.Rejected, "timestamp_too_far_in_past")
		},
		effect: "Such usage stays unbilled either way, but weir would not recognise it as late usage.",
	},
	{
		name:   "unknown_meter",
		claim:  "An event for an unknown meter is refused",
		judge:  func(o *observation) finding { return refusedAs(o.noMeter, exporter.Quarantined, "meter_inactive") },
		effect: "Such usage stays unbilled either way, but weir would not name the meter as the cause.",
	},
	{
		name:  "unknown_customer",
		claim: "An event for an unknown customer is refused, or named in an error report",
		judge: func(o *observation) finding { return o.refusedOrReported(o.noCustomer) },
		effect: "Such usage would stay unbilled while its item looks delivered. " +
			"Only the comparison with Stripe's sums would show it, so keep reconcile.enabled set to true.",
	},
	{
		name:   batchCounted,
		claim:  "The meter event stream takes a batch of 100 events in test mode, and each counts",
		needs:  hourKept,
		judge:  judgeBatch,
		effect: "Usage that takes the stream could be lost, or billed wrongly. Set stream: false.",
	},
	{
		name:   batchRepeatIgnored,
		claim:  "An event that is repeated on the meter event stream counts once",
		needs:  batchCounted,
		judge:  judgeStreamRepeat,
		effect: "A retry could bill a batch twice, or lose its new events. Set stream: false.",
	},
	{
		name:   "stream_mixed",
		claim:  "A bad event on the meter event stream doesn't harm the rest of its batch",
		needs:  batchCounted,
		judge:  judgeMixedBatch,
		effect: "One unknown customer could leave other customers' usage unbilled. Set stream: false.",
	},
	{
		name:  batchReported,
		claim: "An error report names the bad event of a batch",
		judge: judgeBatchReport,
		effect: "Usage that the stream drops would stay unbilled while its item looks delivered. " +
			"Only the comparison with Stripe's sums would show which, so keep reconcile.enabled set to true.",
	},
	{
		name:  "stream_after_single",
		claim: "An event of a single call counts once if it is repeated on the meter event stream",
		needs: batchRepeatIgnored,
		judge: judgeOtherRoute,
		effect: "The bill stays right: weir repeats an item only by the route that it took first, " +
			"also after a change of the setting stream.",

		relied: byNoLane,
	},
	{
		name:  "stream_cancellation",
		claim: "A cancellation, which is a single call, takes a streamed event out of the sum",
		needs: eventCancelled,
		judge: judgeStreamCancellation,
		effect: "Customers would pay for cancelled events that took the stream, which they may by default. " +
			"Send a negative value instead of a cancellation, or set stream: false.",
	},
	{
		name:  "stream_zero",
		claim: "The meter event stream takes the value 0 without an error",
		needs: batchCounted,
		judge: judgeStreamZero,
		effect: "By default, the bill stays right: such an event goes as a single call. With stream: true, " +
			"a meter with the formula last could bill a value that has fallen to 0. Don't set stream: true.",

		relied: byStreamOnly,
	},
	{
		name:  "stream_negative",
		claim: "A negative value on the meter event stream lowers the sum",
		needs: negativeCounted,
		judge: func(o *observation) finding { return o.streamedValue(streamNegativeHour, "5", "7", o.streamNegative) },
		effect: "By default, the bill stays right: such an event goes as a single call. With stream: true, " +
			"customers would pay for usage that you have corrected. Don't set stream: true.",

		relied: byStreamOnly,
	},
	{
		name:  "stream_fraction",
		claim: "A value with decimals on the meter event stream counts exactly",
		needs: fractionKept,
		judge: func(o *observation) finding {
			return o.streamedValue(streamFractionHour, "2.25", "2.25", o.streamFraction)
		},
		effect: "By default, the bill stays right: such an event goes as a single call. With stream: true, " +
			"usage with decimals would be billed wrongly, or not at all. Don't set stream: true.",

		relied: byStreamOnly,
	},
	{
		name:   "outage_check",
		claim:  "The request with which a lane checks an outage shows that Stripe works",
		judge:  func(o *observation) finding { return probePassed(o.probe, o.last) },
		effect: "A few failing items could pause a lane, and it would resume later after an outage. Usage would be late.",
	},
	{
		name:   "stream_outage_check",
		claim:  "The empty batch with which a lane checks an outage shows that the stream works",
		judge:  judgeStreamOutageCheck,
		effect: "With stream: true, a few failing items could pause a lane, and it would resume later after an outage.",
	},
}
