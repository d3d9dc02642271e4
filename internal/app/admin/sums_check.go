package admin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/reconcile"
)

// TrySums is the check of weir doctor whether the key of a lane may read its provider's sums. A key that may not is a
// warning, unless reconciling was asked for, or the lane is strict and the key may not read meters either.
func TrySums(ctx context.Context, settings *config.Config, lane string, log *slog.Logger) []doctor.Finding {
	strict := settings.Account(lane).Strict
	provider := settings.Provider(lane)
	if !settings.Confirms(lane) && !strict {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	records, err := lanes.RecordsOf(settings, lane, log)
	if err == nil {
		err = records.TrySummaries(ctx)
	}
	f := doctor.Finding{Check: "verification", Level: doctor.OK, What: fmt.Sprintf("the key of lane %s may read %s's sums", lane, provider)}
	switch {
	case errors.Is(err, reconcile.ErrDenied):
		f.Level, f.What = doctor.Warn, fmt.Sprintf("what %s counts in lane %s isn't verified: %v", provider, lane, err)
		f.Fix = settings.Billing(lane).ReadRights
		if meters, ok := records.(reconcile.Pinger); settings.ReconcileRequired() || strict && ok && meters.Ping(ctx) != nil {
			f.Level = doctor.Fail
		} else if settings.Confirms(lane) {
			f.Fix += ", or set reconcile.enabled to false"
		}
	case err != nil:
		f.Level, f.What = doctor.Note, fmt.Sprintf("the sums of lane %s couldn't be tried: %v", lane, err)
	}
	return []doctor.Finding{f}
}
