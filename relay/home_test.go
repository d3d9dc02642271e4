package relay

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// away is a database that can't be reached at times.
type away struct {
	machine.DB
	down  atomic.Bool
	asked atomic.Int64 // while it was down
}

func (a *away) Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error) {
	if a.down.Load() {
		a.asked.Add(1)
		return nil, errors.New("no route to the database")
	}
	return a.DB.Query(ctx, sql, args...)
}

// Connections break, and what comes back is a copy. The relay has looked in vain meanwhile, and looks again:
// an ordered lane has no other way to find out why nothing can be claimed.
func TestWhatComesBackIsLookedAt(t *testing.T) {
	db := pgtest.Migrated(t)
	pool := &away{DB: db.Pool()}
	base := machine.NewStore(pool, machine.DefaultPolicy())
	h := newHomeWatch(Config{Policy: machine.DefaultPolicy(), Logger: slog.New(slog.DiscardHandler)}, base)
	h.Looker.DB = pool
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		job.Run(ctx, quiet(), h.Job(func() bool { return false }, func(error) {}))
	}()
	defer func() { cancel(); <-done }()
	if h.Wait(ctx) == nil {
		t.Fatal("no store")
	}
	pool.down.Store(true)
	h.Suspect()
	pgtest.Eventually(t, patience, func() bool { return pool.asked.Load() > 0 })
	db.Exec(t, `UPDATE weir.home SET history = regexp_replace(history, '[0-9]+$', '1'), seen_at = clock_timestamp()`)
	pool.down.Store(false)
	pgtest.Eventually(t, 15*time.Second, func() bool { return h.Latest().Away })
}
