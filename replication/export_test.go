package replication

import (
	"context"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// slowCount is a position store whose count goes on until a channel is closed.
type slowCount struct {
	*memory
	imported, done chan struct{}
}

func (s slowCount) Reset(ctx context.Context, source Source, at LSN, snapshot string) error {
	err := s.memory.Reset(ctx, source, at, snapshot)
	close(s.imported)
	select {
	case <-s.done:
	case <-ctx.Done():
	}
	return err
}

// The server ends the transaction of a new slot if the relay is frozen. A relay that only counts for long ends it first,
// and keeps its connection.
func TestLongCountKeepsTheConnection(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	r, _ := setUpCluster(t, nil)
	store := slowCount{memory: r.positions, imported: make(chan struct{}), done: make(chan struct{})}
	r.stream = New(r.config, r.log, store)
	r.run()
	<-store.imported
	r.eventually(func() error {
		const idle = `SELECT pid FROM pg_stat_activity WHERE backend_type = 'walsender' AND state = 'idle'`
		return r.pool.QueryRow(t.Context(), idle).Scan(new(int))
	})
	close(store.done)
	r.streaming()
	if s := r.stream.Status(); s.Reconnects > 0 {
		t.Errorf("status %+v", s)
	}
}
