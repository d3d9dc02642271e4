package attach

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/wait"
)

// patience limits how long Apply tries to get a lock, or waits until the last rows are counted.
const patience = time.Minute

// Apply runs the steps on a connection of its own. done is told of each.
func Apply(ctx context.Context, conn *pgx.Conn, p *Plan, done func(step string)) error {
	for _, step := range p.Steps {
		until := time.Now().Add(patience)
		err := wait.Until(ctx, time.Second, func() (bool, error) {
			_, err := conn.Exec(ctx, step, pgx.QueryExecModeSimpleProtocol)
			if err == nil {
				return true, nil
			}
			_, _ = conn.Exec(ctx, `ROLLBACK`)                                // the connection may be gone
			if pgerr.Is(err, "55P03", "55006") && time.Now().Before(until) { // lock_not_available, object_in_use
				return false, nil
			}
			return false, err
		})
		if err != nil {
			return fmt.Errorf("%s: %w\nThe earlier steps are done. Run the same command again to continue from this step",
				p.Table, err)
		}
		done(step)
	}
	p.Done = true
	return nil
}
