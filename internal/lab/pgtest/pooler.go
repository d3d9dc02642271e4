package pgtest

import (
	"context"
	"errors"
	"net/url"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/trial/postgres"
)

// Pooler starts a PgBouncer in front of the server of rawURL, and returns a connection string through it, for the user
// of rawURL. The test is skipped if PgBouncer isn't installed.
func Pooler(t testing.TB, rawURL, mode string) string {
	t.Helper()
	u, err := url.Parse(rawURL)
	if err != nil {
		t.Fatalf("pgtest: server URL: %v", err)
	}
	poolers.Lock()
	defer poolers.Unlock()
	key := mode + " " + u.User.String() + "@" + u.Host
	p := poolers.running[key]
	if p == nil {
		ctx, cancel := context.WithTimeout(context.Background(), operationTimeout)
		defer cancel()
		password, _ := u.User.Password()
		p, err = postgres.StartPooler(ctx, postgres.PoolerOptions{Server: u.Host, Mode: mode, Users: map[string]string{u.User.Username(): password}})
		if errors.Is(err, postgres.ErrNoPooler) {
			t.Skip(err)
		}
		if err != nil {
			t.Fatalf("pgtest: %v", err)
		}
		if poolers.running == nil {
			poolers.running = map[string]*postgres.Pooler{}
		}
		poolers.running[key] = p
	}
	u.Host = p.Address()
	return u.String()
}

// Pooled returns a connection string for the server of rawURL: through a real PgBouncer in session or transaction mode
// if WEIR_TEST_POOLER is set, otherwise rawURL itself. Replication always needs the direct one.
func Pooled(t testing.TB, rawURL string) string {
	t.Helper()
	mode := os.Getenv("WEIR_TEST_POOLER")
	if u, err := url.Parse(rawURL); mode == "" || err == nil && strings.Contains(u.Host, ",") { // PgBouncer has one server for a database
		return rawURL
	}
	if _, err := postgres.FindPooler(); err != nil {
		t.Fatalf("pgtest: WEIR_TEST_POOLER=%s: %v", mode, err) // skipped, the suite would pass without having tested poolers
	}
	return Pooler(t, rawURL, mode)
}

// Open returns a pool that connects as weir does, with more session parameters, and through PgBouncer if
// WEIR_TEST_POOLER is set. It is closed when the test ends.
func Open(t testing.TB, rawURL string, more map[string]string) *connect.Pool {
	t.Helper()
	pool, err := connect.Open(t.Context(), Pooled(t, rawURL), 16, more)
	if err != nil {
		t.Fatalf("pgtest: open pool: %v", err)
	}
	t.Cleanup(pool.Close)
	return pool
}

// Application returns a pool that connects as a producer or consumer does: Pool, or one through PgBouncer if
// WEIR_TEST_POOLER is set.
func (db *DB) Application(t testing.TB) *pgxpool.Pool {
	t.Helper()
	db.pooled.Do(func() {
		db.application = db.pool
		url := Pooled(t, db.URL())
		if url == db.URL() {
			return
		}
		var err error // prepared statements belong to a session of the server, which several clients share
		if db.application, err = pgxpool.New(context.WithoutCancel(t.Context()), url+"&default_query_exec_mode=cache_describe"); err != nil {
			t.Fatalf("pgtest: open pool: %v", err)
		}
	})
	return db.application
}

// poolers holds the running poolers, by mode and server. They end with the test binary.
var poolers struct {
	sync.Mutex
	running map[string]*postgres.Pooler
}

func stopPoolers() {
	poolers.Lock()
	defer poolers.Unlock()
	for _, p := range poolers.running {
		_ = p.Stop()
	}
	poolers.running = nil
}
