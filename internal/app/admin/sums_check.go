package admin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/reconcile"
)

// TrySums is the check of weir doctor whether the key of a Stripe lane may read Stripe's sums. A key that may not is a
// warning, unless reconciling was asked for, or the lane is strict and the key may not read meters either.
func TrySums(ctx context.Context, settings *config.Config, lane string, log *slog.Logger) []doctor.Finding {
	s, isStripe := settings.Lanes[lane].Settings.(*stripe.Settings)
	if !isStripe || !settings.Confirms(lane) && !s.Strict {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	e, err := lanes.Stripe(settings, lane, log, nil)
	if err == nil {
		err = e.Records().TrySummaries(ctx)
	}
	f := doctor.Finding{Check: "verification", Level: doctor.OK, What: fmt.Sprintf("the key of lane %s may read Stripe's sums", lane)}
	switch {
	case errors.Is(err, reconcile.ErrDenied):
		f.Level, f.What = doctor.Warn, fmt.Sprintf("what Stripe counts in lane %s isn't verified: %v", lane, err)
		f.Fix = "let the key read billing meters and meter events"
		if settings.ReconcileRequired() || s.Strict && e.Records().Ping(ctx) != nil {
			f.Level = doctor.Fail
		} else if settings.Confirms(lane) {
			f.Fix += ", or set reconcile.enabled to false"
		}
	case err != nil:
		f.Level, f.What = doctor.Note, fmt.Sprintf("the sums of lane %s couldn't be tried: %v", lane, err)
	}
	return []doctor.Finding{f}
}
