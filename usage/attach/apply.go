package attach

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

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
			_, _ = conn.Exec(ctx, `ROLLBACK`) // the connection may be gone
			var pg *pgconn.PgError
			if errors.As(err, &pg) && (pg.Code == "55P03" || pg.Code == "55006") && // lock_not_available, object_in_use
				time.Now().Before(until) {
				return false, nil
			}
			return false, err
		})
		if err != nil {
			return fmt.Errorf("%s: %w\nThe steps before this one are done; the same command goes on from here", p.Table, err)
		}
		done(step)
	}
	p.Done = true
	return nil
}
