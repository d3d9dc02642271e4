package stage

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// An open session sees each jump at once, and survives a timer whose signal handler asks for the time every millisecond.
func TestPostgresFollowsTheClock(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	folder, err := os.MkdirTemp("", "weir-clock-")
	must(err)
	t.Cleanup(func() { must(os.RemoveAll(folder)) })
	must(os.Chmod(folder, 0o755))
	clock := &Clock{File: filepath.Join(folder, "clock")}
	env, err := clock.Environment()
	if errors.Is(err, ErrNoClock) {
		t.Skip(err)
	}
	must(err)
	server := pgtest.Cluster(t, postgres.Options{Env: env, Settings: map[string]string{"client_connection_check_interval": "1ms"}})
	conn, err := pgx.Connect(t.Context(), server.URL("postgres"))
	must(err)
	defer conn.Close(t.Context())

	for _, year := range []int{2040, 2041, 2020} {
		to := time.Date(year, 3, 1, 0, 0, 0, 0, time.UTC)
		must(clock.Jump(to))
		var first, last time.Time
		const sql = `SELECT min(clock_timestamp()), max(clock_timestamp()) FROM generate_series(1, 300000)`
		must(conn.QueryRow(t.Context(), sql).Scan(&first, &last))
		if first.Before(to) || !last.After(first) || last.After(clock.Now().Add(time.Second)) {
			t.Errorf("after a jump to %v, the server's time went from %v to %v", to, first, last)
		}
	}

	// A step that takes longer than its limit sees both clocks slow down alike.
	const limit = 40 * time.Millisecond
	to := time.Date(2030, 3, 1, 0, 0, 0, 0, time.UTC)
	began := time.Now()
	must(clock.JumpFor(to, limit))
	for time.Since(began) < 2*limit {
		before := clock.Now()
		var seen time.Time
		must(conn.QueryRow(t.Context(), `SELECT clock_timestamp()`).Scan(&seen))
		after := clock.Now()
		if seen.Before(before.Add(-time.Millisecond)) || seen.After(after.Add(time.Millisecond)) {
			t.Fatalf("the server has %v, between %v and %v", seen, before, after)
		}
		if !after.Before(to.Add(limit)) && time.Since(began) < Lasts(limit) {
			t.Fatalf("the limit has passed after %v", time.Since(began))
		}
	}
}
