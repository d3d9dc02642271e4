package doctor

import (
	"context"
	"strings"

	"github.com/weir-relay/weir/internal/app/lanes"
)

// verifyingRole warns of a role that keeps the default from taking effect. If a setting needs the same privileges, the
// check of privileges fails instead.
func (d *Doctor) verifyingRole(ctx context.Context) {
	if lanes.Afterwards(d.Config) || !d.Config.ConfirmsAny() {
		return
	}
	if missing, err := d.lacks(ctx, needsAfterwards); err == nil && len(missing) > 0 { // the check of privileges reports an error
		d.add("verification", Warn, "run weir migrate roles, or set reconcile.enabled to false",
			"weir can't verify that %s counts the usage that was sent, since the role lacks %s",
			d.Config.Provider(""), strings.Join(missing, ", "))
	}
}
