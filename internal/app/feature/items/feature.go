// Package items lists items, and lets a person retry, replay, requeue, hold, replace, abandon and recover them, and
// pause their lanes.
package items

import (
	"slices"

	"github.com/weir-relay/weir/internal/app/kit"
)

// Feature returns its commands and pages.
func Feature() kit.Feature {
	return kit.Feature{Pages: pages, Templates: templates, Commands: kit.Commands{
		kit.Inspect: {queueCommand(), listCommand(), showCommand(), operationsCommand()},
		kit.Act: slices.Concat(
			[]*kit.Command{pauseCommand(), resumeCommand(), retryCommand(), replayCommand()},
			actionCommands(),
			[]*kit.Command{recoverCommand(), replaceCommand(), mendCommand()},
		),
	}}
}
