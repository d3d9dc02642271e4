package migrations_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// Any role can take any advisory lock. None keeps a migration waiting.
func TestAdvisoryLocksDontMatter(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.New(t)
	tx, err := db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(t.Context()) //nolint:errcheck // it only holds the locks
	// What the stream and earlier versions took, and goose's own.
	if _, err := tx.Exec(t.Context(), `SELECT pg_advisory_xact_lock(k) FROM unnest(ARRAY[2004183410, 5887940537704921958, hashtextextended('weir slot weir', 0)]) k`); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if err := migrations.Up(ctx, pgtest.Pooled(t, db.URL())); err != nil {
		t.Error(err)
	}
}

// A migration that waits for another one names it, also when it gives up.
func TestWaitNamesTheHolder(t *testing.T) {
	db := pgtest.Migrated(t)
	if err := migrations.Down(t.Context(), pgtest.Pooled(t, db.URL())); err != nil { // so that there is something to do
		t.Fatal(err)
	}
	conn, err := pgx.Connect(t.Context(), db.URL()+"&application_name=deploy-7")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	tx, err := conn.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := tx.Exec(t.Context(), `LOCK TABLE weir.migrations IN SHARE UPDATE EXCLUSIVE MODE`); err != nil {
		t.Fatal(err)
	}
	ctx, giveUp := context.WithCancel(t.Context())
	err = migrations.UpWith(ctx, pgtest.Pooled(t, db.URL()), migrations.Options{Waiting: func(holder string) {
		if !strings.Contains(holder, "deploy-7") || !strings.Contains(holder, "role postgres") || !strings.Contains(holder, "since 20") {
			t.Errorf("told %q", holder)
		}
		giveUp()
	}})
	if err == nil || !strings.Contains(err.Error(), "deploy-7") || !strings.Contains(err.Error(), "pg_terminate_backend") {
		t.Errorf("want an error that names the holder, got %v", err)
	}
	release := migrations.Options{Waiting: func(string) { _ = tx.Rollback(t.Context()) }}
	err = migrations.UpWith(t.Context(), pgtest.Pooled(t, db.URL()), release)
	if err != nil {
		t.Errorf("after the holder has gone: %v", err)
	}
}

// Several may migrate at once, also through poolers, which would break a session's advisory lock.
func TestManyMigrateAtOnce(t *testing.T) {
	pgtest.Long(t)
	for _, mode := range []string{"", "session", "transaction"} {
		t.Run("pooler "+mode, func(t *testing.T) {
			db := pgtest.New(t)
			url := db.URL()
			if mode != "" {
				url = pgtest.Pooler(t, url, mode)
			}
			var all sync.WaitGroup
			for range 5 {
				all.Go(func() {
					if err := migrations.Up(t.Context(), url); err != nil {
						t.Error(err)
					}
				})
			}
			all.Wait()
			versions, err := migrations.Status(t.Context(), url)
			if err != nil || len(versions) == 0 || !versions[len(versions)-1].Applied {
				t.Errorf("got %v, %v", versions, err)
			}
			if err := migrations.Down(t.Context(), url); err != nil {
				t.Error(err)
			}
		})
	}
}

// A migration that waits for a table names the application's transaction, and not its own lock on weir.migrations.
func TestBlockedNamesTheApplication(t *testing.T) {
	t.Parallel()
	db := released(t)
	conn, err := pgx.Connect(t.Context(), db.URL()+"&application_name=shop")
	succeeds(t, err)
	defer conn.Close(t.Context())
	var tx pgx.Tx
	begin := func() {
		tx, err = conn.Begin(t.Context())
		succeeds(t, err)
		_, err = tx.Exec(t.Context(), `LOCK weir.usage IN ROW EXCLUSIVE MODE`)
		succeeds(t, err)
	}
	begin()
	var holders []string
	succeeds(t, migrations.UpWith(t.Context(), db.URL(), migrations.Options{LockTimeout: 50 * time.Millisecond, Blocked: func(holder string) {
		holders = append(holders, holder)
		succeeds(t, tx.Rollback(t.Context()))
		if len(holders) == 1 { // the next transaction is younger than the migration's
			begin()
		}
	}}))
	if len(holders) != 2 || !strings.HasSuffix(holders[1], "application shop") {
		t.Errorf("got %q", holders)
	}
}
