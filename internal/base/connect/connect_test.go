package connect_test

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// A statement or a transaction that meets a session which idle_session_timeout has ended gets another one.
func TestIdleSessionsAreReplaced(t *testing.T) {
	db := pgtest.New(t)
	pool, err := connect.Open(t.Context(), db.URL(), 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	expire := func() {
		var pid int
		if err := pool.QueryRow(t.Context(), `SELECT pg_backend_pid() FROM set_config('idle_session_timeout', '1', false)`).Scan(&pid); err != nil {
			t.Fatal(err)
		}
		pgtest.Eventually(t, time.Minute, func() (gone bool) {
			return db.Pool().QueryRow(t.Context(), `SELECT count(*) = 0 FROM pg_stat_activity WHERE pid = $1`, pid).Scan(&gone) == nil && gone
		})
	}
	expire()
	if _, err := pool.Exec(t.Context(), `SELECT 1`); err != nil {
		t.Error(err)
	}
	expire()
	tx, err := pool.Begin(t.Context())
	if err == nil {
		err = tx.Commit(t.Context())
	}
	if err != nil {
		t.Error(err)
	}
}
