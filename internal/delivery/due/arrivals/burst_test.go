package arrivals

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/burst"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// A poll and a look read no more after a burst because of what the tables held when they were analyzed.
func TestReadsDontDependOnStatistics(t *testing.T) {
	pgtest.Long(t)
	lanes := []string{burst.Lane, "idle"}
	burst.Check(t, machine.SessionParameters(), burst.FewMoments, []burst.Probe{
		{Name: "poll", Run: func(ctx context.Context, tx pgx.Tx) error {
			f := &Finder{DB: tx, Lanes: lanes}
			_, err := f.Poll(ctx, []int64{0, 0})
			return err
		}},
		{Name: "look", Most: 2 * lookBack, Run: func(ctx context.Context, tx pgx.Tx) error {
			f := &Finder{DB: tx, Lanes: lanes}
			_, _, err := f.Look(ctx)
			return err
		}},
	})
}
