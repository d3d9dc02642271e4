// Package usage shows how raw usage is counted, and lets a person correct and move it.
package usage

import (
	"github.com/weir-relay/weir/internal/app/kit"
)

// Feature returns its commands and pages.
func Feature() kit.Feature {
	return kit.Feature{Pages: pages, Templates: templates, Commands: kit.Commands{
		kit.Usage: {
			statusCommand(), auditCommand(), seriesCommand(), explainCommand(), metersCommand(), modeCommand(),
			attachCommand(), detachCommand(), flushCommand(), correctCommand(), writeOffCommand(), endLevelsCommand(),
			settleCommand(), repeatsCommand(), rebillCommand(), adoptCommand(), moveCommand(), shardCommand(),
		},
	}}
}
