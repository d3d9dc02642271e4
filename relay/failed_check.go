package relay

import (
	"strings"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/delivery/schedule"
)

// A paused lane claims an item, and sends it only if the provider passes a check. This file tells the outcome of a check
// that has failed from that of the item's own request.

// keptBackByCheck begins the detail of such an outcome.
const keptBackByCheck = "not sent this time, since the provider failed a check without an item"

// keptBack returns the outcome of an item, from that of the check that has kept it back.
func keptBack(check exporter.Outcome) exporter.Outcome {
	check.Detail = keptBackByCheck + ": " + check.Detail
	return check
}

func isKeptBack(o *exporter.Outcome) bool { return strings.HasPrefix(o.Detail, keptBackByCheck) }

// onlyChecked reports whether the call was a check that has failed, so that its items weren't sent.
func (c *callEnded) onlyChecked() bool { return len(c.outcomes) > 0 && isKeptBack(&c.outcomes[0]) }

// omitRequest removes the error of a check that got no response from the outcomes of the items that it has kept back.
// That error quotes the request, which would look like the item's.
func omitRequest(outcomes []exporter.Outcome) {
	for i := range outcomes {
		switch outcomes[i].Code {
		case schedule.Unreachable, codeTimeout, codeCancelled, "connection_lost":
			outcomes[i].Detail = keptBackByCheck
		}
	}
}
