//lint:file-ignore SA1019 this file implements deprecated names

package relay

import (
	"cmp"

	"github.com/weir-relay/weir/exporter"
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
