package relay

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/migrations"
	"github.com/weir-relay/weir/replication"
)

// The setting comes to match the stream, and no standby is there. weir releases no commit, even if
// its own role doesn't wait for standbys and it has yet to look at the setting.
func TestStreamAcknowledgesNoCommit(t *testing.T) {
	pgtest.LongCore(t)
	server := pgtest.Installed(t, nil)
	url := server.URL("postgres")
	if err := migrations.Up(t.Context(), url); err != nil {
		t.Fatal(err)
	}
	pool := pgtest.Open(t, url, nil)
	r := start(t, url+"&synchronous_commit=local", newProvider(), func(c *Config) {
		c.Replication.StatusInterval = time.Hour
		c.Replication.WalSenderTimeout = 3 * time.Second // a status update every second
	})
	r.streams(t)
	// Behind a pooler, a connection's first INSERT is followed by a COMMIT, which pg_stat_activity would show instead.
	producer := pgtest.Open(t, url, nil)
	if _, err := producer.Exec(t.Context(), insertSQL, "", 0); err != nil {
		t.Fatal(err)
	}
	if err := server.Set(t.Context(), "synchronous_standby_names", "*"); err != nil {
		t.Fatal(err)
	}
	holds := func(condition string) func() bool {
		return func() (yes bool) {
			return pool.QueryRow(t.Context(), `SELECT `+condition).Scan(&yes) == nil && yes
		}
	}
	// The checkpointer tells backends that commits have to wait.
	if _, err := pool.Exec(t.Context(), `CHECKPOINT`); err != nil {
		t.Fatal(err)
	}
	committed := make(chan error, 1)
	go func() {
		_, err := producer.Exec(t.Context(), insertSQL, "", 1)
		committed <- err
	}()
	const waits = `EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query LIKE '%INSERT INTO weir.outbox%')`
	pgtest.Eventually(t, patience, holds(waits))
	pgtest.Eventually(t, patience, func() bool {
		return len(committed) > 0 || holds(`EXISTS (SELECT FROM pg_stat_activity, pg_stat_replication r
			WHERE query LIKE '%INSERT INTO weir.outbox%' AND wait_event = 'SyncRep' AND r.reply_time > query_start + interval '3 s')`)()
	})
	if len(committed) > 0 || r.Status().Stream.Mode != replication.Streaming {
		t.Fatalf("the commit must still wait, beside a stream: %+v", r.Status().Stream)
	}
	if err := server.Set(t.Context(), "synchronous_standby_names", ""); err != nil {
		t.Fatal(err)
	}
	if err := <-committed; err != nil {
		t.Fatal(err)
	}
	pgtest.Eventually(t, patience, holds(`(SELECT state FROM weir.deliveries) = '`+string(machine.Accepted)+`'`))
}
