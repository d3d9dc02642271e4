// Package trial has what a person tries weir with: the demo, the sandboxes and the benchmarks.
package trial

import (
	"github.com/weir-relay/weir/internal/app/kit"
)

// Feature returns its commands.
func Feature() kit.Feature {
	return kit.Feature{Commands: kit.Commands{
		kit.Try: {demoCommand(), sandboxCommand(), benchCommand()},
	}}
}
