package monitor

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/lab/burst"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// The status reads no more after a burst because of what the tables held when they were analyzed.
func TestReadsDontDependOnStatistics(t *testing.T) {
	pgtest.Long(t)
	const wholeBacklog = 12_000 // it counts the open items of lanes without a relay
	burst.Check(t, machine.SessionParameters(), burst.FewMoments, []burst.Probe{
		{Name: "backlogs", Most: wholeBacklog, Run: func(ctx context.Context, tx pgx.Tx) error {
			_, err := ReadBacklogs(ctx, tx, provider.Provider{}, nil, burst.Lane)
			return err
		}},
		{Name: "safety", Run: func(ctx context.Context, tx pgx.Tx) error {
			_, err := ReadSafety(ctx, tx, provider.Provider{})
			return err
		}},
	})
}
