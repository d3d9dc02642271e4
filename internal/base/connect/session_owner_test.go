package connect_test

import (
	"errors"
	"testing"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Behind a gateway, sessions keep their settings and their name, and hold the lock by which a crash is noticed.
func TestGatewayIsNoPooler(t *testing.T) {
	db := pgtest.New(t)
	pool := open(t, pgtest.Gateway(t, db.URL())+"&application_name=mine", 1, nil)
	pool.HoldLifeLock()
	var got string
	const sql = `SELECT current_setting('application_name') || '|' || current_setting('search_path')`
	if err := pool.QueryRow(t.Context(), sql).Scan(&got); err != nil || got != "mine|pg_catalog, pg_temp" {
		t.Errorf("got %q, %v", got, err)
	}
	if pool.Pooled() || connect.LifeLockOf(pool) == 0 {
		t.Errorf("pooled: %v, with the lock %d", pool.Pooled(), connect.LifeLockOf(pool))
	}
}

func TestPoolerBehindAGatewayIsFound(t *testing.T) {
	url := pgtest.Gateway(t, pgtest.Pooler(t, pgtest.New(t).URL(), "transaction"))
	pool := open(t, url, 1, nil)
	if err := pool.Ping(t.Context()); err != nil || !pool.Pooled() {
		t.Errorf("pooled: %v, %v", pool.Pooled(), err)
	}
	if _, err := connect.Direct(t.Context(), url, nil, nil); !errors.Is(err, connect.ErrPooler) {
		t.Errorf("got %v", err)
	}
}
