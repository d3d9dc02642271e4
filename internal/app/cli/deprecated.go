package cli

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/kit"
)

// deprecatedFlags has the flags of release 77ac999 that have another name.
var deprecatedFlags = []struct{ command, name, of string }{
	{"bench", "settled", "prefill"},
	{"bench idle", "for", "duration"},
	{"bench memory", "hold", "watch"},
	{"bench soak", "for", "duration"},
	{"bench soak", "together", "batch"},
	{"doctor", "no-stripe", "offline"},
	{"gc", "accepted", "include-accepted"},
	{"list", "abandoned", "include-abandoned"},
	{"list", "oldest", "oldest-first"},
	{"reconcile", "reads", "max-requests"},
	{"sandbox", "uniqueness", "dedup-interval"},
	{"status", "exact", "count"},
}

// keepDeprecated adds these flags. The help doesn't show them.
func keepDeprecated(root *cobra.Command) {
	for _, old := range deprecatedFlags {
		c, _, _ := root.Find(strings.Fields(old.command))
		flags := c.Flags()
		if flags.Lookup(old.of) == nil {
			flags = c.PersistentFlags()
		}
		kit.Alias(flags, old.name, old.of)
	}
}
