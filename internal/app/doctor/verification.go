package doctor

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/stripe/evidence"
	"github.com/weir-relay/weir/reconcile"
)

// verification is the check whether key and role allow a relay to compare items with Stripe's sums.
const verification = "verification"

// sums tries to read a lane's sums. A key that may not is a warning, unless a setting asks for what it prevents.
func (d *Doctor) sums(ctx context.Context, lane string) {
	settings, isStripe := d.Config.Lanes[lane].Settings.(*stripe.Settings)
	confirms := d.Config.Confirms(lane)
	if !isStripe || d.Sums == nil || !confirms && !settings.Strict {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	switch err := d.Sums(ctx, lane); {
	case err == nil:
		d.add(verification, OK, "", "the key of lane %s may read Stripe's sums", lane)
	case errors.Is(err, reconcile.ErrDenied):
		level, fix := Warn, "let the key read billing meters and meter events"
		if d.Config.ReconcileRequired() || settings.Strict && errors.Is(err, evidence.ErrMeters) {
			level = Fail
		} else if confirms {
			fix += ", or set reconcile.enabled to false"
		}
		d.add(verification, level, fix, "what Stripe counts in lane %s isn't verified: %v", lane, err)
	default:
		d.add(verification, Note, "", "the sums of lane %s couldn't be tried: %v", lane, err)
	}
}

// verifyingRole warns of a role that keeps the default from taking effect. If a setting needs the same privileges, the
// check of privileges fails instead.
func (d *Doctor) verifyingRole(ctx context.Context) {
	if d.Afterwards || !d.Config.ConfirmsAny() {
		return
	}
	if missing, err := d.lacks(ctx, needsAfterwards); err == nil && len(missing) > 0 { // the check of privileges reports an error
		d.add(verification, Warn, "run weir migrate roles, or set reconcile.enabled to false",
			"what Stripe counts isn't verified, since the role lacks %s", strings.Join(missing, ", "))
	}
}
