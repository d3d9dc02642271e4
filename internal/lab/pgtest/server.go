package pgtest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/lab/loopback"
	"github.com/weir-relay/weir/migrations"
)

// server is the Postgres server that all tests of a test binary share.
type server struct {
	url      string                 // of the maintenance database
	admin    *pgxpool.Pool          // to the maintenance database
	stop     func() error           // ends what open started
	tmpl     func() (string, error) // calls makeTemplate once, and returns its result
	template string                 // the database that createTemplate has created, which close drops
}

// operationTimeout limits each operation of this package on a running server.
const operationTimeout = 2 * time.Minute

// sharedSettings allow many tests at once, each with its own slots, relays and pools. JIT is off, as in weir's own
// sessions: it takes many seconds to compile a long statement.
var sharedSettings = map[string]string{"max_replication_slots": "60", "max_wal_senders": "60", "max_connections": "500", "jit": "off"}

// shared is global, because the testing package has no other place that outlives a test and that all tests can reach.
var shared struct {
	once sync.Once
	*server
	err error
}

// Main runs the tests on loopback only, calls after, and stops the server. Call it from TestMain.
func Main(m *testing.M, after ...func()) {
	loopback.Only()
	// The programs that tests build then share their compiled packages with make build.
	if err := os.Setenv("CGO_ENABLED", "0"); err != nil {
		panic(err)
	}
	code := m.Run()
	for _, f := range after {
		f()
	}
	stopPoolers()
	err := removeImage()
	if shared.server != nil {
		err = errors.Join(err, shared.close())
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "pgtest: stop server: %v\n", err)
		code = max(code, 1)
	}
	os.Exit(code)
}

func sharedServer(t testing.TB) *server {
	t.Helper()
	shared.once.Do(func() { shared.server, shared.err = open(context.WithoutCancel(t.Context())) })
	if shared.err != nil {
		t.Fatalf("pgtest: %v", shared.err)
	}
	return shared.server
}

func open(ctx context.Context) (*server, error) {
	url, stop, err := provide(ctx, mode())
	if err != nil {
		return nil, err
	}
	s := &server{url: url, stop: stop}
	s.tmpl = sync.OnceValues(s.makeTemplate)
	if err := s.connect(ctx); err != nil {
		return nil, errors.Join(err, stop())
	}
	return s, nil
}

func (s *server) connect(ctx context.Context) (err error) {
	if s.admin, err = pgxpool.New(ctx, s.url); err != nil {
		return fmt.Errorf("connect: %w", err)
	}
	var level string
	if err := s.admin.QueryRow(ctx, "SHOW wal_level").Scan(&level); err != nil {
		return fmt.Errorf("ask for wal_level: %w", err)
	}
	if level != "logical" {
		return fmt.Errorf("wal_level: need logical, got %s: set it and restart that server", level)
	}
	return nil
}

func (s *server) close() error {
	err := s.dropTemplate()
	s.admin.Close()
	return errors.Join(err, s.stop())
}

func provide(ctx context.Context, mode string) (url string, stop func() error, err error) {
	switch {
	case mode == "auto":
		return auto(ctx)
	case mode == "local":
		return local(ctx)
	case mode == "docker":
		return docker()
	case strings.HasPrefix(mode, "postgres://"), strings.HasPrefix(mode, "postgresql://"):
		return mode, func() error { return nil }, nil
	default:
		return "", nil, fmt.Errorf("WEIR_TEST_POSTGRES: need auto, local, docker or a postgres:// URL, got %q", mode)
	}
}

// makeTemplate returns the migrated database of which the others are copies: a copy takes milliseconds.
func (s *server) makeTemplate() (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), operationTimeout)
	defer cancel()
	files, err := prepared()
	if err != nil {
		return "", err
	}
	name := preparedTemplate
	if files != nil {
		err = execute(ctx, withDatabase(s.url, name), renewSQL)
	} else {
		name, err = s.createTemplate(ctx)
	}
	if err != nil {
		return "", err
	}
	// A template with a connection can't be copied.
	if _, err := s.admin.Exec(ctx, "ALTER DATABASE "+identifier(name)+" ALLOW_CONNECTIONS false"); err != nil {
		return "", err
	}
	return name, nil
}

func (s *server) createTemplate(ctx context.Context) (string, error) {
	name := uniqueName("weir_template")
	if _, err := s.admin.Exec(ctx, "CREATE DATABASE "+identifier(name)); err != nil {
		return "", err
	}
	s.template = name
	return name, migrations.Up(ctx, withDatabase(s.url, name))
}

func (s *server) dropTemplate() error {
	if s.template == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), operationTimeout)
	defer cancel()
	if err := s.drop(ctx, s.template); err != nil {
		return fmt.Errorf("drop template: %w", err)
	}
	return nil
}

// A database with a logical slot can't be dropped, nor can an active slot. New connections are forbidden first:
// otherwise a relay that reconnects would use the slot again.
const (
	sqlTerminateWalsenders = `
SELECT pg_terminate_backend(active_pid)
FROM pg_replication_slots
WHERE database = $1
  AND active_pid IS NOT NULL`

	sqlDropSlots = `
SELECT pg_drop_replication_slot(slot_name)
FROM pg_replication_slots
WHERE database = $1
  AND active_pid IS NULL`

	sqlCountSlots = `
SELECT count(*)
FROM pg_replication_slots
WHERE database = $1`
)

func (s *server) drop(ctx context.Context, name string) error {
	if _, err := s.admin.Exec(ctx, "ALTER DATABASE "+identifier(name)+" ALLOW_CONNECTIONS false"); err != nil {
		return err
	}
	if err := s.dropSlots(ctx, name); err != nil {
		return err
	}
	_, err := s.admin.Exec(ctx, "DROP DATABASE "+identifier(name)+" WITH (FORCE)")
	return err
}

func (s *server) dropSlots(ctx context.Context, database string) error {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		if _, err := s.admin.Exec(ctx, sqlTerminateWalsenders, database); err != nil {
			return err
		}
		// Before it is dropped, a slot may become active, or disappear if it is temporary. Then the next round sees that.
		_, dropErr := s.admin.Exec(ctx, sqlDropSlots, database)
		var left int
		if err := s.admin.QueryRow(ctx, sqlCountSlots, database).Scan(&left); err != nil {
			return err
		}
		if left == 0 {
			return nil
		}
		select {
		case <-ctx.Done():
			if dropErr != nil {
				return dropErr
			}
			return context.Cause(ctx)
		case <-tick.C:
		}
	}
}
