package bench

import (
	"context"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/weir-relay/weir/internal/trial/measure"
	"github.com/weir-relay/weir/machine"
)

// ceilingBatch is how many items a claim or an accept has, as in a relay.
const ceilingBatch = 1000

// runCeiling is the most that package machine's statements can do over as many connections as a lane uses: one claims
// and passes its items to the other, which accepts them. Nothing is sent, and nobody listens.
func runCeiling(ctx context.Context, claims, accepts *pgx.Conn) error {
	claimed := make(chan []machine.Item, 1)
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		defer close(claimed)
		store := machine.NewStore(claims, machine.DefaultPolicy())
		for last := int64(0); ; {
			items, err := store.Sweep(ctx, machine.Claimer{Exporter: measure.ReferenceLane, Owner: "ceiling"}, last, ceilingBatch)
			if err != nil || len(items) == 0 {
				return err
			}
			last = items[len(items)-1].ID
			select {
			case claimed <- items:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	})
	group.Go(func() error {
		store := machine.NewStore(accepts, machine.DefaultPolicy())
		for items := range claimed {
			accepted := make([]machine.Acceptance, len(items))
			for i := range items {
				accepted[i].Ref = items[i].Ref()
			}
			if _, err := store.Accept(ctx, accepted); err != nil {
				return err
			}
		}
		return nil
	})
	return group.Wait()
}
