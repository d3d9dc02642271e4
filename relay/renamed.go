//lint:file-ignore SA1019 this file implements deprecated names

package relay

import (
	"cmp"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// currentLimits moves the value of the deprecated field to its successor.
func currentLimits(l exporter.Limits) exporter.Limits {
	l.Concurrency = cmp.Or(l.Concurrency, l.Calls)
	return l
}

// currentOutcomes moves the values of the deprecated field to its successor.
func currentOutcomes(outcomes []exporter.Outcome) []exporter.Outcome {
	for i := range outcomes {
		if o := &outcomes[i]; o.Signal != exporter.Healthy && o.Health == exporter.Healthy {
			o.Health = o.Signal
		}
	}
	return outcomes
}

// setsAttempts reports whether a policy has a number of attempts that somebody chose, and didn't just keep from
// machine.DefaultPolicy.
func setsAttempts(p machine.Policy) bool {
	return p.MaxAttempts != 0 && p.MaxAttempts != machine.DefaultPolicy().MaxAttempts || p.Attempts != 0
}
