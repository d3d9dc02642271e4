package audit

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/burst"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// A page of the round reads no more after a burst because of what the tables held when they were analyzed.
func TestReadsDontDependOnStatistics(t *testing.T) {
	pgtest.LongCore(t)
	burst.Check(t, machine.SessionParameters(), burst.AllMoments, []burst.Probe{{
		Name: "audit",
		Run: func(ctx context.Context, tx pgx.Tx) error {
			_, err := items(ctx, tx, time.Minute, true, 50, 0)
			return err
		},
	}})
}
