// Package cleanup removes finished items, and old records of handled messages.
package cleanup

import (
	"github.com/weir-relay/weir/internal/app/kit"
)

// Feature returns its commands.
func Feature() kit.Feature {
	return kit.Feature{Commands: kit.Commands{
		kit.Inspect: {retentionCommand()},
		kit.Act:     {gcCommand(), inboxCommand()},
	}}
}
