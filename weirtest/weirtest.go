// Package weirtest, for applications, lets their tests assert what a customer would be billed, and which messages would
// be sent.
//
//	w := weirtest.New(t, os.Getenv("TEST_DATABASE_URL"), "weir.yaml")
//	// Let the application work, and commit.
//	w.AssertBilled("cus_1", "tokens", 1734)
//	w.AssertBilledWith("cus_1", "tokens", map[string]string{"model": "large"}, 1700)
//	w.AssertEnqueued("orders", "order:17")
//
// Let the application enqueue its items with the mode test. With or without an assertion, a test fails if anything that
// it has committed would never be sent or billed.
//
// The package counts with the relay's code, but needs no relay, key or sandbox: it sends nothing, and takes every
// customer for subscribed. It takes production's weir.yaml, and ignores the databases and secrets in it, the settings of
// webhooks and brokers, and the environment. It refuses a database in which any meter, item or relay is live. Other
// languages do the same with the command weir test.
package weirtest

import (
	"context"
	"crypto/rand"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/rehearsal"
	"github.com/weir-relay/weir/internal/base/connect"
)

// Database is the database of one test.
type Database struct {
	// URL is where the application connects.
	URL string

	t  testing.TB
	db *admin.Database

	mu         sync.Mutex
	otherLanes []string
	reported   map[string]bool // the reasons for which the test has failed, or which Unsent has returned
}

// New migrates the database at url as its owner, and empties weir's tables. configFile is the path of weir.yaml.
// If it is "", weir.yaml in the test's directory is read if there is one. Outbox rows for Stripe need no file.
//
// It applies usage.tables. Present rows don't count: empty your own tables before New, and load fixtures after it.
// When the test ends, it fails if anything would never be sent or billed: see Database.Unsent.
func New(t testing.TB, url, configFile string) *Database {
	t.Helper()
	d := open(t, url, configFile)
	must(t, rehearsal.Reset(t.Context(), d.db))
	d.checkAtEnd()
	return d
}

// Clone gives a test its own copy of the database at url, with its rows, and drops the copy when the test ends. Such
// tests may run in parallel. Nobody may stay connected to the original.
func Clone(t testing.TB, url, configFile string) *Database {
	t.Helper()
	name := "weirtest_" + strings.ToLower(rand.Text())
	cloned, err := rehearsal.Clone(t.Context(), settings(t, url, configFile), name, logger(t))
	must(t, err)
	t.Cleanup(func() { must(t, rehearsal.Drop(context.Background(), url, name)) })
	d := open(t, cloned, configFile)
	d.checkAtEnd()
	return d
}

func open(t testing.TB, url, configFile string) *Database {
	t.Helper()
	c := settings(t, url, configFile)
	pool, err := connect.Open(t.Context(), url, 2, map[string]string{"lock_timeout": "10s"})
	must(t, err)
	t.Cleanup(pool.Close)
	db := &admin.Database{Pool: pool, Settings: c, Logger: logger(t)}
	return &Database{URL: url, t: t, db: db, reported: map[string]bool{}}
}

func settings(t testing.TB, url, configFile string) *config.Config {
	t.Helper()
	if url == "" { // the driver would choose a database
		t.Fatal("weirtest: the URL of the database is empty")
	}
	c, err := rehearsal.Settings(configFile, url)
	must(t, err)
	return c
}

func logger(t testing.TB) *slog.Logger {
	return slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("weirtest: %v", err)
	}
}
