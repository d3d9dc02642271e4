package migrations_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

func one[T any](t *testing.T, db *pgtest.DB, query string, args ...any) T {
	t.Helper()
	var value T
	if err := db.Pool().QueryRow(t.Context(), query, args...).Scan(&value); err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	return value
}

func status(t *testing.T, url string) []migrations.Version {
	t.Helper()
	versions, err := migrations.Status(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	return versions
}

func TestUpDownUp(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.New(t)
	all := len(status(t, pgtest.Pooled(t, db.URL())))
	refused := func(down func(context.Context, string) error) func(context.Context, string) error {
		return func(ctx context.Context, url string) error {
			if err := down(ctx, url); !errors.Is(err, migrations.ErrIrreversible) {
				return fmt.Errorf("want a refusal, got %v", err)
			}
			return nil
		}
	}
	for _, step := range []struct {
		name string
		do   func(context.Context, string) error
		want int // applied, the oldest first
	}{
		{"down before any up", migrations.Down, 0},
		{"up", migrations.Up, all},
		{"up again", migrations.Up, all},
		{"down", migrations.Down, migrations.Previous},
		{"down again", refused(migrations.Down), migrations.Previous},
		{"up after down", migrations.Up, all},
	} {
		if err := step.do(t.Context(), pgtest.Pooled(t, db.URL())); err != nil {
			t.Fatalf("%s: %v", step.name, err)
		}
		for i, v := range status(t, pgtest.Pooled(t, db.URL())) {
			if v.Applied != (i < step.want) {
				t.Errorf("%s: want the first %d applied, got %+v", step.name, step.want, v)
			}
		}
	}
}

func TestStatusWritesNothing(t *testing.T) {
	db := pgtest.New(t)
	status(t, pgtest.Pooled(t, db.URL()))
	if one[bool](t, db, `SELECT to_regnamespace('weir') IS NOT NULL`) {
		t.Error("Status has created the schema")
	}
}

func TestManyProcessesAtOnce(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.New(t)
	var all sync.WaitGroup
	for range 5 {
		all.Go(func() {
			if err := migrations.Up(t.Context(), pgtest.Pooled(t, db.URL())); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	if n := one[int](t, db, `SELECT count(*) FROM weir.migrations WHERE version_id = 1`); n != 1 {
		t.Errorf("want the migration to run once, got %d times", n)
	}
}

func TestRefusesOtherEncodings(t *testing.T) {
	db := pgtest.New(t)
	latin := db.Name() + "_latin1"
	quoted := pgx.Identifier{latin}.Sanitize()
	db.Exec(t, `CREATE DATABASE `+quoted+` ENCODING 'LATIN1' LOCALE 'C' TEMPLATE template0`)
	t.Cleanup(func() {
		if _, err := db.Pool().Exec(context.WithoutCancel(t.Context()), `DROP DATABASE `+quoted); err != nil {
			t.Error(err)
		}
	})
	err := migrations.Up(t.Context(), strings.Replace(db.URL(), "/"+db.Name(), "/"+latin, 1))
	if err == nil || !strings.Contains(err.Error(), "encoding is LATIN1") {
		t.Errorf("want an error that names the encoding, got %v", err)
	}
}

func TestUnreachable(t *testing.T) {
	for _, url := range []string{"postgres://%zz", "postgres://nobody@127.0.0.1:1/none?connect_timeout=5"} {
		if err := migrations.Up(t.Context(), url); err == nil || !strings.HasPrefix(err.Error(), "migrate: ") {
			t.Errorf("%s: want an error of migrate, got %v", url, err)
		}
	}
}
