// Package rollout upgrades a database while an application works. It has only tests.
//
// TestRollout starts from a release, and runs only if WEIR_TEST_ITEMS gives the number of old items in the database.
// The other tests start from schema 10, and so cover every migration that has to be online.
package rollout

import (
	"cmp"
	"context"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

const patience = 5 * time.Minute

// site is a server for one test.
type site struct {
	*testing.T
	url   string
	owner *connect.Pool // of a superuser
}

func newSite(t *testing.T, settings map[string]string) *site {
	o := postgres.Options{Settings: settings}
	if os.Getenv("WEIR_TEST_ITEMS") != "" {
		o.Dir = os.TempDir() // they may not fit into memory
	}
	s := &site{T: t, url: pgtest.Cluster(t, o).URL("postgres")}
	s.owner = s.open(s.url, nil)
	return s
}

// oldItems returns how many settled items the database has before the upgrade.
func (s *site) oldItems() int {
	n, err := strconv.Atoi(cmp.Or(os.Getenv("WEIR_TEST_ITEMS"), "20000"))
	s.must(err)
	return n
}

// guard makes each later migration fail unless it is online. It proves that with some statements that aren't.
func (s *site) guard(offline ...string) {
	s.exec(s.read("guard.sql"))
	offline = append(offline, `CREATE INDEX ON weir.deliveries (state)`, `ALTER TABLE weir.outbox ADD CHECK (id <> 0)`,
		`CREATE VIEW public.first AS SELECT; LOCK weir.outbox; SELECT count(payload) FROM weir.outbox; CREATE VIEW public.last AS SELECT`)
	for _, sql := range offline {
		if err := s.try(sql); err == nil || !strings.Contains(err.Error(), "not online") {
			s.Fatalf("%s: want the guard's error, got %v", sql, err)
		}
	}
}

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *site) read(name string) string {
	text, err := os.ReadFile("testdata/" + name)
	s.must(err)
	return string(text)
}

func (s *site) open(url string, settings map[string]string) *connect.Pool {
	pool, err := connect.Open(s.Context(), url, 6, settings)
	s.must(err)
	s.Cleanup(pool.Close)
	return pool
}

func (s *site) as(role string) string {
	u, err := url.Parse(s.url)
	s.must(err)
	u.User = url.UserPassword(role, "secret")
	return u.String()
}

// try runs statements in one transaction.
func (s *site) try(sql string) error {
	db := s.owner.DB()
	defer db.Close()
	_, err := db.ExecContext(s.Context(), sql)
	return err
}

func (s *site) exec(sql string) { s.Helper(); s.must(s.try(sql)) }

func (s *site) count(sql string) (n int) {
	s.Helper()
	s.must(s.owner.QueryRow(s.Context(), sql).Scan(&n))
	return n
}

// grows waits until a count is higher than it is now.
func (s *site) grows(sql string) {
	s.Helper()
	before := s.count(sql)
	pgtest.Eventually(s.T, patience, func() bool { return s.count(sql) > before || s.Failed() })
}

// beside runs do in a goroutine. stop ends its context, and waits for it.
func (s *site) beside(name string, do func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(s.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := do(ctx); err != nil {
			s.Errorf("%s: %v", name, err)
		}
	})
	stop = func() { cancel(); running.Wait() }
	s.Cleanup(stop)
	return stop
}

// repeat calls do again and again. A stop doesn't interrupt a call.
func (s *site) repeat(name string, pause time.Duration, do func(context.Context) error) (stop func()) {
	return s.beside(name, func(ctx context.Context) (err error) {
		for err == nil && wait.For(ctx, pause) == nil {
			err = do(s.Context())
		}
		return err
	})
}
