// Package switching hands a meter over between weir and another reporter, or between two lanes, and checks the result.
//
// Package count keeps the schedules, and packages reconcile and invoice compare by them.
package switching

import "github.com/weir-relay/weir/internal/app/kit"

// Feature returns its commands.
func Feature() kit.Feature {
	return kit.Feature{
		Commands: kit.Commands{kit.Usage: {cutoverCommand(), compareCommand()}},
	}
}
