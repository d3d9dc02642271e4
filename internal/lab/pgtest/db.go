package pgtest

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// DB is a test's own database.
type DB struct {
	server *server
	name   string
	pool   *pgxpool.Pool

	pooled      sync.Once // makes application
	application *pgxpool.Pool
}

// New creates an empty database, and drops it when the test ends.
func New(t testing.TB) *DB {
	t.Helper()
	return create(t, sharedServer(t), "TEMPLATE template1")
}

// Sorted creates an empty database whose text sorts by the rules of an ICU locale, and drops it when the test ends.
func Sorted(t testing.TB, locale string) *DB {
	t.Helper()
	return create(t, sharedServer(t), "TEMPLATE template0 LOCALE 'C' LOCALE_PROVIDER icu ICU_LOCALE '"+locale+"'")
}

// Migrated creates a database with weir's schema, and drops it when the test ends.
func Migrated(t testing.TB) *DB {
	t.Helper()
	s := sharedServer(t)
	template, err := s.tmpl()
	if err != nil {
		t.Fatalf("pgtest: migrate template: %v", err)
	}
	// Copying the files costs half as much as the default strategy, and writes no WAL that other tests' slots would read.
	db := create(t, s, "TEMPLATE "+identifier(template)+" STRATEGY file_copy")
	db.Exec(t, originalSQL)
	return db
}

// Copy creates a copy of the database, and drops it when the test ends. Nobody else may be connected to db.
func (db *DB) Copy(t testing.TB) *DB {
	t.Helper()
	db.pool.Reset()
	return create(t, db.server, "TEMPLATE "+identifier(db.name)+" STRATEGY file_copy")
}

// QuarantineMalformed quarantines the pending items whose payloads Stripe could never take, for tests without a relay.
func (db *DB) QuarantineMalformed(t testing.TB) {
	t.Helper()
	db.Exec(t, `
UPDATE weir.deliveries d
   SET state = 'quarantined', from_state = d.state, quarantine_reason = split_part(problem, ':', 1), last_error = problem
  FROM weir.outbox o, weir.payload_problem(o.subject_kind, o.payload) problem
 WHERE o.id = d.id AND d.state = 'pending' AND problem IS NOT NULL`)
}

// originalSQL makes weir take a copy of the template for an original.
const originalSQL = `
WITH home AS (
    UPDATE weir.home
       SET history = regexp_replace(history, '[0-9]+$', oid::text)
      FROM pg_database
     WHERE datname = current_database()
 RETURNING history
)
UPDATE weir.cursors c SET history = h.history FROM home h`

// Name returns the database's name. It is unique on the server, and short and plain enough for the name of a slot or an
// application.
func (db *DB) Name() string { return db.name }

// URL returns a connection string, which works for a replication connection too.
func (db *DB) URL() string { return withDatabase(db.server.url, db.name) }

// Pool returns the test's own pool, which is closed when the test ends.
func (db *DB) Pool() *pgxpool.Pool { return db.pool }

// Major returns the server's major version.
func (db *DB) Major(t testing.TB) (major int) {
	t.Helper()
	const sql = `SELECT current_setting('server_version_num')::int / 10000`
	if err := db.pool.QueryRow(t.Context(), sql).Scan(&major); err != nil {
		t.Fatalf("pgtest: ask for the server's version: %v", err)
	}
	return major
}

// Exec runs one statement, or fails the test.
func (db *DB) Exec(t testing.TB, sql string, args ...any) {
	t.Helper()
	if _, err := db.pool.Exec(t.Context(), sql, args...); err != nil {
		t.Fatalf("exec %s: %v", sql, err)
	}
}

func create(t testing.TB, s *server, options string) *DB {
	t.Helper()
	db := &DB{server: s, name: uniqueName(t.Name())}
	ctx, cancel := context.WithTimeout(t.Context(), operationTimeout)
	defer cancel()
	if _, err := s.admin.Exec(ctx, "CREATE DATABASE "+identifier(db.name)+" "+options); err != nil {
		t.Fatalf("pgtest: create database: %v", err)
	}
	t.Cleanup(func() { db.drop(t) })
	var err error
	if db.pool, err = pgxpool.New(t.Context(), db.URL()); err != nil {
		t.Fatalf("pgtest: open pool: %v", err)
	}
	return db
}

func (db *DB) drop(t testing.TB) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), operationTimeout)
	defer cancel()
	for _, pool := range []*pgxpool.Pool{db.pool, db.application} {
		if pool != nil && !closed(pool) {
			t.Errorf("pgtest: a connection of Pool() was never released: close its rows or end its transaction")
		}
	}
	if err := db.server.drop(ctx, db.name); err != nil {
		t.Errorf("pgtest: drop database %s: %v", db.name, err)
	}
}

// closed closes the pool, and reports whether that succeeded soon: Close waits for every connection that is in use.
func closed(pool *pgxpool.Pool) bool {
	done := make(chan struct{})
	go func() { pool.Close(); close(done) }()
	patience := time.NewTimer(5 * time.Second)
	defer patience.Stop()
	select {
	case <-done:
		return true
	case <-patience.C:
		return false
	}
}

var (
	unplain = regexp.MustCompile(`[^a-z0-9]+`)
	created atomic.Int64
)

// uniqueName returns a name that no other test has, not even in another test binary on the same server.
func uniqueName(test string) string {
	plain := strings.Trim(unplain.ReplaceAllString(strings.ToLower(test), "_"), "_")
	return fmt.Sprintf("%.36s_%d_%d", plain, os.Getpid(), created.Add(1))
}

func identifier(name string) string { return pgx.Identifier{name}.Sanitize() }

func withDatabase(server, database string) string {
	u, err := url.Parse(server)
	if err != nil { // it was connected to before
		panic("pgtest: server URL: " + strconv.Quote(server))
	}
	u.Path = "/" + database
	return u.String()
}

// The pause between two polls grows with the wait, so that a long one leaves the processor to other tests.
const (
	shortestPause = 5 * time.Millisecond
	longestPause  = 50 * time.Millisecond
)

// Eventually polls until the condition is true, or returns no error. If that takes longer than timeout, it fails the
// test with the last error. It calls the condition at least once, and always in the calling goroutine.
func Eventually[F func() bool | func() error](t testing.TB, timeout time.Duration, condition F) {
	t.Helper()
	ask := asError(condition)
	deadline := time.NewTimer(timeout)
	defer deadline.Stop()
	began := time.Now()
	for {
		err := ask()
		if err == nil {
			return
		}
		select {
		case <-deadline.C:
			t.Fatalf("not within %v: %v", timeout, err)
		case <-time.After(min(max(time.Since(began)/20, shortestPause), longestPause)):
		}
	}
}

func asError(condition any) func() error {
	switch f := condition.(type) {
	case func() error:
		return f
	case func() bool:
		return func() error {
			if f() {
				return nil
			}
			return errors.New("condition is false")
		}
	default:
		panic("pgtest: Eventually takes a func() bool or a func() error")
	}
}
