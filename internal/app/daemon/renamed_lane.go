package daemon

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/core/home"
	"github.com/weir-relay/weir/internal/engine/count"
)

// A lane's name is part of each item's identity, and the key of its windows, sums and invoice lines. Under another name,
// late rows and corrections would still go to the old one, and nobody would check that what it has sent gets invoiced.
// So a relay doesn't start with a lane that takes the place of another one of the same account.

const keepsItsName = "a lane can't be renamed once it has billed"

// admitLanes stores facts, unless they show that a lane replaces another. A refused lane leaves no trace, so it is
// refused again.
func admitLanes(ctx context.Context, tx pgx.Tx, c *config.Config, facts []home.LaneFact) error {
	known, err := home.KnownLanes(ctx, tx)
	if err != nil {
		return err
	}
	if err := home.NoteLaneFacts(ctx, tx, facts); err != nil {
		return err
	}
	for _, f := range facts {
		if f.Fact != "type" { // each lane has one
			continue
		}
		others, err := home.LanesOfAccount(ctx, tx, f.Lane, f.Mode)
		if err != nil {
			return err
		}
		for _, old := range others {
			r := replacement{lane: f.Lane, old: old, mode: f.Mode, isNew: !slices.Contains(known, f.Lane)}
			if err := r.refuseMovedMeter(ctx, tx, c); err != nil {
				return err
			}
			if err := r.refuseLostLane(ctx, tx, c); err != nil {
				return err
			}
		}
	}
	return nil
}

// replacement is a lane of the settings that may take the place of another one with the same account.
type replacement struct {
	lane, old, mode string
	isNew           bool // no relay has run the lane yet
}

// refuseMovedMeter returns an error if a meter has billed through the old lane, which has left the settings, and
// they give it the other. While the old lane is there, the meter keeps it: see config.MeterQuestion.
func (r replacement) refuseMovedMeter(ctx context.Context, tx pgx.Tx, c *config.Config) error {
	if len(c.Usage.Meters) == 0 || c.Lanes[r.old] != nil {
		return nil
	}
	stored, err := count.ReadStored(ctx, tx)
	if err != nil {
		return err
	}
	for name, m := range sorted.Map(c.Usage.Meters) {
		if m.Lane != r.lane || stored[name].Lane != r.old {
			continue
		}
		bound, err := count.IsBoundTo(ctx, tx, name, r.old, r.mode)
		if err != nil {
			return err
		}
		if bound {
			return refusef(`%[1]s: the meter %[2]s has billed through lane %[3]s, which also sends its corrections and `+
				`checks its invoices, and lane %[4]s has the same account. Keep a lane named %[3]s, and give the meter `+
				`"lane: %[3]s" again. Its usage waits meanwhile`, keepsItsName, name, r.old, r.lane)
		}
	}
	return nil
}

// refuseLostLane returns an error if the lane is new, and the old one has items but has left the settings.
func (r replacement) refuseLostLane(ctx context.Context, tx pgx.Tx, c *config.Config) error {
	if !r.isNew || c.Lanes[r.old] != nil {
		return nil
	}
	used, err := home.HasItems(ctx, tx, r.old, r.mode)
	if err != nil || !used {
		return err
	}
	return refusef("%[1]s: lanes.%[2]s is new, and has the same account as lane %[3]s, which the settings lack, so "+
		"nobody would check that the items of %[3]s get invoiced. Name the lane %[3]s again. If %[2]s is a second lane, "+
		"or producers already name it, keep both in the settings", keepsItsName, r.lane, r.old)
}
