// Package load loads items and raw usage from files.
package load

import (
	"github.com/weir-relay/weir/internal/app/kit"
)

// Feature returns its commands.
func Feature() kit.Feature {
	return kit.Feature{Commands: kit.Commands{
		kit.Run:   {enqueueCommand()},
		kit.Usage: {importCommand()},
	}}
}
