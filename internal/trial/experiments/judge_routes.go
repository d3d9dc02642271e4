package experiments

import (
	"slices"
	"strings"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/machine"
)

// streamFails reports whether the stream has refused or miscounted an ordinary batch.
func (o *observation) streamFails() bool {
	return !o.batch.accepted() || judgeBatch(o).verdict == Differs
}

// judgeOtherRoute allows Stripe to refuse the repeat: the exporter then sends the batch's other event alone.
func judgeOtherRoute(o *observation) finding {
	if o.streamFails() {
		return restsOn(batchCounted)
	}
	if !o.sentSingly.accepted() {
		return notSent(o.sentSingly)
	}
	if f, none := unanswered(o.otherRoute); none {
		return f
	}
	f := o.sum(otherRouteHour, "12", "12")
	if f.verdict == Differs && o.sums[otherRouteHour].GreaterThanOrEqual(decimal.NewFromInt(20)) {
		f.detail = "Stripe counted it twice: single calls and the stream don't share their identifiers."
	}
	return f
}

func judgeStreamCancellation(o *observation) finding {
	switch {
	case o.streamFails():
		return restsOn(batchCounted)
	case !o.cancellation.accepted():
		return restsOn(eventCancelled)
	}
	return o.cancelled(streamCancelHour, o.streamMistakeCounted, o.streamCancellation, o.streamMistake)
}

// judgeStreamZero needs the reports, since no sum shows a 0. Once they name the bad event of a later batch, they would
// have this one too.
func judgeStreamZero(o *observation) finding {
	f := o.streamedValue(streamZeroHour, "9", "9", o.streamZero)
	switch {
	case f.verdict != Holds:
		return f
	case judgeBatchReport(o).verdict != Holds:
		return restsOn(batchReported)
	case o.hasUnnamedValueErrors():
		return notChecked("Stripe has reported invalid values, without naming each event.")
	}
	return f
}

// streamedValue holds if a batch has the wanted sum, and no report names its first event.
func (o *observation) streamedValue(hour hoursAgo, want, most string, batch delivery) finding {
	if o.streamFails() {
		return restsOn(batchCounted)
	}
	f := o.sum(hour, want, most, batch)
	if code := o.reportedAs(batch.item); batch.accepted() && code != "" {
		f = differs("Stripe accepted the event, and then reported it as %s.", code)
	}
	if f.verdict == Differs {
		f.bySums = true // the stream is only to blame if a single call's sum has such a value
	}
	return f
}

// reportedAs returns the code under which an error report names an item, or "". A lost reply may cause a report of a
// duplicate, which doesn't count.
func (o *observation) reportedAs(item machine.Item) string {
	for _, report := range o.reports {
		for _, group := range report.Errors {
			if slices.Contains(group.Identities, item.Identity) && !strings.Contains(group.Code, "duplicate") {
				return group.Code
			}
		}
	}
	return ""
}

// hasUnnamedValueErrors reports whether a report counts more invalid values than its samples name.
func (o *observation) hasUnnamedValueErrors() bool {
	for _, report := range o.reports {
		for _, group := range report.Errors {
			if strings.Contains(group.Code, "value") && group.Count > int64(len(group.Identities)) {
				return true
			}
		}
	}
	return false
}
