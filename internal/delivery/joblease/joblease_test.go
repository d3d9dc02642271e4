package joblease_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/delivery/joblease"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

func take(t *testing.T, when string, task joblease.Task, want bool) joblease.Lease {
	t.Helper()
	got, err := task.Take(t.Context(), nil)
	if err != nil || got.Mine != want {
		t.Fatalf("%s: want %t, got %t, %v", when, want, got.Mine, err)
	}
	return got
}

func end(t *testing.T, mine joblease.Lease, rest time.Duration) {
	t.Helper()
	if err := mine.End(t.Context(), rest, ""); err != nil {
		t.Fatal(err)
	}
}

// One relay has each turn. A lower interval holds at once, and a relay that was overtaken ends nobody's turn.
func TestTurns(t *testing.T) {
	db := pgtest.Migrated(t)
	for key, column := range map[string]joblease.Column{
		"scan": joblease.Scan, "periods": joblease.Periods, "sums": joblease.Sums, "old": joblease.OldItems, "invoices": joblease.Invoices,
	} {
		t.Run(key, func(t *testing.T) {
			task := joblease.Task{DB: relaytest.Pool(t, db), Column: column, Key: key, Lease: 24 * time.Hour}
			var relays sync.WaitGroup
			var winners atomic.Int64
			for range 8 {
				relays.Go(func() {
					if got, err := task.Take(t.Context(), nil); err != nil {
						t.Error(err)
					} else if got.Mine {
						winners.Add(1)
					}
				})
			}
			relays.Wait()
			if wait := take(t, "taken", task, false).Wait; winners.Load() != 1 || wait.Round(time.Hour) != task.Lease {
				t.Fatalf("%d relays have the turn, and the others wait for %s", winners.Load(), wait)
			}
			task.Lease = 2 * time.Hour
			overtaken := take(t, "lowered", task, true)
			task.Lease = time.Hour
			mine := take(t, "lowered again", task, true)
			end(t, overtaken, 0)
			take(t, "after a stale end", task, false)
			end(t, mine, 0)
			end(t, take(t, "after the end", task, true), 3*time.Hour)
			task.Longest = 3 * time.Hour
			take(t, "in the longest rest", task, false)
		})
	}
}

// stoppingDB stops its relay while a query is on its way to the server, which runs it all the same.
type stoppingDB struct {
	joblease.DB
	stop context.CancelFunc
}

func (db stoppingDB) Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error) {
	rows, err := db.DB.Query(context.WithoutCancel(ctx), sql, args...)
	db.stop()
	if ctx.Err() != nil {
		rows.Close()
		return nil, ctx.Err()
	}
	return rows, err
}

func TestRelayThatStopsWhileItAsksKeepsNoTurn(t *testing.T) {
	task := joblease.Task{DB: relaytest.Pool(t, pgtest.Migrated(t)), Column: joblease.Sums, Key: "a", Lease: time.Hour}
	if err := task.Enrol(t.Context()); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	stopping := task
	stopping.DB = stoppingDB{DB: task.DB, stop: stop}
	if got, err := stopping.Take(ctx, nil); got.Mine || !errors.Is(err, context.Canceled) {
		t.Fatalf("the relay that stops: got %t, %v", got.Mine, err)
	}
	take(t, "the next relay", task, true)
}

// The next relay gets the progress, however pgx sends its statements.
func TestProgress(t *testing.T) {
	db := pgtest.Migrated(t)
	for i, mode := range []pgx.QueryExecMode{
		pgx.QueryExecModeSimpleProtocol, pgx.QueryExecModeExec, pgx.QueryExecModeCacheDescribe,
	} {
		config, err := pgx.ParseConfig(db.URL())
		if err != nil {
			t.Fatal(err)
		}
		config.DefaultQueryExecMode = mode
		conn, err := pgx.ConnectConfig(t.Context(), config)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close(t.Context())
		var rounds int
		mine, err := joblease.Task{DB: conn, Column: joblease.Invoices, Key: "a", Lease: 48 * time.Hour}.Take(t.Context(), &rounds)
		if err != nil || !mine.Mine || rounds != i || mine.Wait != 48*time.Hour {
			t.Fatalf("%s: %+v after %d rounds, %v", mode, mine, rounds, err)
		}
		if err := mine.End(t.Context(), 0, `, invoices_progress = to_jsonb($4::int)`, rounds+1); err != nil {
			t.Fatal(err)
		}
	}
}

func TestScanWithAnOldResultHasALongLease(t *testing.T) {
	db := pgtest.Migrated(t)
	task := joblease.Task{DB: relaytest.Pool(t, db), Column: joblease.Scan, Key: "a", Lease: time.Minute}
	for _, want := range []time.Duration{time.Minute, time.Hour} {
		if got := take(t, "due", task, true).Wait; got != want {
			t.Errorf("want %s, got %s", want, got)
		}
		db.Exec(t, `UPDATE weir.audits SET next_at = now(), at = now() - interval '1 day'`)
	}
}
