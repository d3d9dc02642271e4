package monitor

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/relay"
)

// LastCall returns the last failed call of a pause, which is zero if none is known.
func LastCall(pause *relay.Pause) relay.FailedCall {
	if pause == nil {
		return relay.FailedCall{}
	}
	calls := slices.Concat([]relay.FailedCall{{}}, pause.Causes, pause.Latest)
	return calls[len(calls)-1]
}

// failedStatus matches the status in the error of a call that was answered.
var failedStatus = regexp.MustCompile(`(?:^http_|\bHTTP )([3-5]\d\d)\b`)

// Answer returns the status in a call's error, as in "HTTP 500". It is "" if the error has none.
func Answer(failure string) string {
	if status := failedStatus.FindStringSubmatch(failure); status != nil {
		return "HTTP " + status[1]
	}
	return ""
}

// WhyStopped says in a word or two why a lane can't send. The breaker's reason "unreachable" also stands for a
// destination that answers with errors, so people get the last call's error instead.
func WhyStopped(reason, failure string) string {
	if reason != schedule.Unreachable {
		return reason
	}
	code, _, _ := strings.Cut(failure, ":")
	return cmp.Or(Answer(failure), code, reason)
}

// WhyStopped says why the lane's breaker is open, or is "".
func (r *LaneReport) WhyStopped() string { return WhyStopped(r.Paused, LastCall(r.Pause).Cause) }
