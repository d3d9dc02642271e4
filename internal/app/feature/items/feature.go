// Package items lists items, and lets a person requeue, hold, replace, abandon and recover them.
package items

import (
	"github.com/weir-relay/weir/internal/app/kit"
)

// Feature returns its commands and pages.
func Feature() kit.Feature {
	return kit.Feature{Pages: pages, Templates: templates, Commands: kit.Commands{
		kit.Inspect: {queueCommand(), listCommand(), showCommand(), operationsCommand()},
		kit.Act:     append(actionCommands(), recoverCommand(), replaceCommand(), mendCommand()),
	}}
}
