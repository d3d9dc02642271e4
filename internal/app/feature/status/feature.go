// Package status shows weir's health in a terminal.
package status

import (
	"github.com/weir-relay/weir/internal/app/kit"
)

// Feature returns its commands and pages.
func Feature() kit.Feature {
	return kit.Feature{Pages: pages, Templates: templates, Commands: kit.Commands{
		kit.Inspect: {statusCommand(), topCommand(), subscriptionsCommand()},
	}}
}
