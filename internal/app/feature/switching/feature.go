// Package switching hands a meter over between weir and another reporter, or between two lanes, and checks the result.
//
// Package count keeps the schedules, and packages reconcile and invoice compare by them.
package switching

import (
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/monitor"
)

// Feature returns its commands and its check.
func Feature() kit.Feature {
	return kit.Feature{
		Commands: kit.Commands{kit.Usage: {cutoverCommand(), compareCommand()}},
		Checks:   []monitor.Check{{Of: "Cutovers", Run: check}},
	}
}
