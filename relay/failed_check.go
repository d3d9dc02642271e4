package relay

import (
	"strings"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/delivery/schedule"
)

// A paused lane claims an item as a probe, but sends it only if the provider first passes a check. If the check fails,
// the item gets the check's outcome. This file marks such an outcome, so that it isn't mistaken for the result of
// sending the item.

// keptBackByCheck begins the detail of such an outcome.
const keptBackByCheck = "not sent this time, since weir's test request to the destination failed"

// keptBack returns the outcome of an item that wasn't sent because the check had this outcome.
func keptBack(check exporter.Outcome) exporter.Outcome {
	check.Detail = keptBackByCheck + ": " + check.Detail
	return check
}

func isKeptBack(o *exporter.Outcome) bool { return strings.HasPrefix(o.Detail, keptBackByCheck) }

// onlyChecked reports whether the call was a check that has failed, so that its items weren't sent.
func (c *callEnded) onlyChecked() bool { return len(c.outcomes) > 0 && isKeptBack(&c.outcomes[0]) }

// omitRequest removes the check's error text from the outcomes of the unsent items, if the check got no response. That
// text quotes the check's request, which a reader would mistake for the item's.
func omitRequest(outcomes []exporter.Outcome) {
	for i := range outcomes {
		switch outcomes[i].Code {
		case schedule.Unreachable, codeTimeout, codeCancelled, "connection_lost":
			outcomes[i].Detail = keptBackByCheck
		}
	}
}
