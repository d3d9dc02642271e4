//go:build linux

package relay

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/torture/stage"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/migrations"
)

// When the database's clock leaps, every relay's report is suddenly old. Idle relays renew theirs with the next check.
func TestRelaysStayListedWhenTheClockLeaps(t *testing.T) {
	pgtest.Long(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	folder, err := os.MkdirTemp("", "weir-clock-")
	must(err)
	t.Cleanup(func() { os.RemoveAll(folder) })
	must(os.Chmod(folder, 0o755)) // for the server's account
	clock := &stage.Clock{File: filepath.Join(folder, "clock")}
	must(clock.Jump(time.Now().Add(-25 * time.Hour)))
	env, err := clock.Environment()
	must(err)
	url := pgtest.Cluster(t, postgres.Options{NoFsync: true, Env: env}).URL("postgres")
	must(migrations.Up(t.Context(), url))
	pool := pgtest.Open(t, url, nil)
	for _, lane := range []string{"one", "two"} {
		r := start(t, url, newProvider(), func(c *Config) {
			c.Lanes[0].Name = lane
			c.Replication.Slot += "_" + lane
			c.Replication.StatusInterval = 200 * time.Millisecond
		})
		r.streams(t)
		pgtest.Eventually(t, patience, func() bool { return r.lanes[0].checked() != nil })
	}
	// The takeover's first checks, which would find the rows too old as well, are over by then.
	pgtest.Eventually(t, patience, func() (settled bool) {
		must(pool.QueryRow(t.Context(), `SELECT count(*) = 2 AND max(seen_at) < now() - interval '3 s' FROM weir.relays`).Scan(&settled))
		return settled
	})

	must(clock.Jump(time.Now()))
	pgtest.Eventually(t, home.PresentEvery/2, func() bool {
		alive, err := home.Relays(t.Context(), pool)
		must(err)
		return len(alive) == 2
	})
}
