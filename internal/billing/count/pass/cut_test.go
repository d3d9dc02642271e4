package pass

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// observed calls ending before a transaction ends.
type observed struct {
	store.DB
	began  func(pgx.Tx)
	ending func(pgx.Tx)
}

type observedTx struct {
	pgx.Tx
	db observed
}

func (o observed) BeginTx(ctx context.Context, options pgx.TxOptions) (pgx.Tx, error) {
	tx, err := o.DB.BeginTx(ctx, options)
	if err == nil && o.began != nil {
		o.began(tx)
	}
	return observedTx{tx, o}, err
}

func (t observedTx) Rollback(ctx context.Context) error {
	if t.db.ending != nil {
		t.db.ending(t.Tx)
	}
	return t.Tx.Rollback(ctx)
}

// A cut that takes too long makes the next one shorter, and a short one that has to leave some, longer.
func TestAdapt(t *testing.T) {
	c := Cutter{Pace: time.Second}
	for _, step := range []struct {
		passed uint64
		took   time.Duration
		more   bool
		want   uint64
	}{
		{100, time.Millisecond, false, 0}, {firstSpan, time.Millisecond, true, 2 * firstSpan}, {2 * firstSpan, 700 * time.Millisecond, true, 2 * firstSpan},
		{1000, 2 * time.Second, false, 500}, {1, time.Hour, true, 1}, {1, time.Millisecond, true, 2},
	} {
		if c.adapt(step.passed, step.took, step.more); c.span != step.want {
			t.Errorf("%+v: got %d", step, c.span)
		}
	}
}

// A cut that finds nothing to do leaves no trace in the log, so that no log wakes the next one.
func TestIdleCutWritesNothing(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, api)
	c := cutter(t, db.URL())
	insert(t, db, "t api 1 2026-03-10T12:10:00Z\n t api 1 2100-01-01T00:10:00Z") // one window ends, the other one doesn't yet
	cutAll(t, c)
	looked := false
	c.DB = observed{DB: c.DB, ending: func(tx pgx.Tx) {
		var id *uint64
		if err := tx.QueryRow(t.Context(), `SELECT pg_current_xact_id_if_assigned()`).Scan(&id); err != nil || id != nil {
			t.Errorf("the cut has transaction id %v, %v", id, err)
		}
		looked = true
	}}
	done, err := c.Cut(t.Context())
	if err != nil || !looked || done.Rows != 0 || done.Items != 0 || done.More || done.Next.Before(time.Now()) {
		t.Errorf("got %+v, %v", done, err)
	}
}

// Of two relays that cut at once, one does, and the other one says so.
func TestOneCutsAtATime(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, api)
	c := cutter(t, db.URL())
	insert(t, db, "t api 1 2026-03-10T12:10:00Z")
	for name, other := range map[string]string{
		"another one is cutting":     `SELECT FROM weir.cursors FOR UPDATE`,
		"the usage is being changed": `LOCK TABLE weir.usage IN ACCESS EXCLUSIVE MODE`,
	} {
		tx, err := db.Pool().Begin(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := tx.Exec(t.Context(), other); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Cut(t.Context()); !errors.Is(err, store.ErrBusy) {
			t.Errorf("%s: want ErrBusy, got %v", name, err)
		}
		if err := tx.Rollback(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	rival := cutter(t, db.URL())
	c.DB = &broken{DB: c.DB, rewrite: func(sql string) string {
		if sql == lockSQL { // it has read the cursor, and looked for work
			cutAll(t, rival)
		}
		return sql
	}}
	if _, err := c.Cut(t.Context()); !errors.Is(err, store.ErrBusy) {
		t.Errorf("another one has just cut: want ErrBusy, got %v", err)
	}
	if n := text(t, db.Pool(), `SELECT concat(rows, ' ', cut) FROM weir.cursors`); n != "1 1" {
		t.Errorf("want 1 row in 1 cut, got %s", n)
	}
}

// Under a snapshot from before a rewriting ALTER TABLE the table looks empty. A pooler's connection may have one.
func TestRewrittenWhileCutting(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, api)
	c := cutter(t, db.URL())
	insert(t, db, "t api 1 2026-03-10T12:10:00Z")
	pool := c.DB
	c.DB = observed{DB: pool, began: func(tx pgx.Tx) {
		if _, err := tx.Exec(t.Context(), `SELECT 1`); err != nil {
			t.Fatal(err)
		}
		db.Exec(t, `ALTER TABLE weir.usage ALTER key TYPE varchar(255) COLLATE "C" USING key || ''`)
	}}
	if done, err := c.Cut(t.Context()); !errors.Is(err, store.ErrBusy) {
		t.Errorf("want ErrBusy, got %+v, %v", done, err)
	}
	c.DB = pool
	if done := cutAll(t, c); done.Rows != 1 {
		t.Errorf("want the row counted, got %+v", done)
	}
}

// So does a table that is truncated and filled again. The usage would go to the wrong customer, or the wrong period.
func TestReloadedWhileCutting(t *testing.T) {
	for table, row := range map[string]string{
		"customers": `(tenant_key, exporter, customer) VALUES ('t', 'stripe', 'cus_1')`,
		"edges":     `VALUES ('t', '2026-03-10T12:05:00Z')`,
	} {
		t.Run(table, func(t *testing.T) {
			db := pgtest.Migrated(t)
			db.Exec(t, api)
			reload := `TRUNCATE weir.` + table + `; INSERT INTO weir.` + table + ` ` + row
			db.Exec(t, reload)
			c := cutter(t, db.URL())
			insert(t, db, "t api 1 2026-03-10T12:10:00Z")
			c.DB = observed{DB: c.DB, began: func(tx pgx.Tx) {
				if _, err := tx.Exec(t.Context(), `SELECT 1`); err != nil {
					t.Fatal(err)
				}
				db.Exec(t, reload)
			}}
			if _, err := c.Cut(t.Context()); !errors.Is(err, store.ErrBusy) {
				t.Errorf("want ErrBusy, got %v and %s", err, text(t, db.Pool(), `SELECT subject_ref || payload::text FROM weir.outbox`))
			}
		})
	}
}

// When windows emit: at their end and after the grace, and every so often before.
func TestSchedule(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace, every)
		VALUES ('plain', 'sum', 'test', '2 minutes', '1 week'), ('often', 'sum', 'test', '2 minutes', '5 minutes')`)
	db.Exec(t, `INSERT INTO weir.edges SELECT 't', date_trunc('hour', now()) + days * interval '1 day' FROM unnest('{-9,9}'::int[]) days`) // no period ends nearby
	c := cutter(t, db.URL())
	for _, meter := range []string{"plain", "often"} {
		for _, at := range []string{"now() - interval '1 day'", "now() + interval '1 day'"} {
			db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, at) VALUES ('t', $1, `+at+`)`, meter)
		}
	}
	cutAll(t, c)
	const schedule = `
SELECT string_agg(concat_ws(' ', meter, CASE WHEN from_at < now() THEN 'past' ELSE 'open' END,
                            CASE WHEN from_at > now() AND next_at = to_at + interval '2 minutes' THEN 'at its end' ELSE (next_at - cut_at)::text END), ', ' ORDER BY meter, from_at)
  FROM weir.windows, weir.cursors`
	if got, want := text(t, db.Pool(), schedule), "often past 00:02:00, often open 00:05:00, plain past 00:02:00, plain open at its end"; got != want {
		t.Errorf("want %s, got %s", want, got)
	}
	// More rows don't put it off.
	before := text(t, db.Pool(), `SELECT string_agg(next_at::text, ' ' ORDER BY meter, from_at) FROM weir.windows`)
	db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, at) SELECT tenant_key, meter, at FROM weir.usage`)
	cutAll(t, c)
	if after := text(t, db.Pool(), `SELECT string_agg(next_at::text, ' ' ORDER BY meter, from_at) FROM weir.windows`); after != before {
		t.Errorf("want %s, got %s", before, after)
	}
}

// After a change of a meter, earlier usage is counted as before. A maximum sends what exceeds that.
func TestMeterChanges(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.meters (meter, valid_from, aggregate, mode, grace, every, width)
		VALUES ('m', '-infinity', 'sum', 'test', '0', '1 day', '1 hour'), ('m', '2026-03-10T13:00:00Z', 'count', 'test', '0', '1 day', '30 minutes'),
		       ('m', '2026-03-10T14:00:00Z', 'max', 'test', '0', '1 hour', '1 hour')`)
	got := emitted(t, db, cutter(t, db.URL()), `
		t m 5 2026-03-10T12:10:00Z
		t m 5 2026-03-10T12:50:00Z
		t m 5 2026-03-10T13:10:00Z
		t m 5 2026-03-10T13:50:00Z
		t m 17 2026-03-10T14:10:00Z
		t m 4 2026-03-11T14:10:00Z`)
	want := `m/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/1 10 2026-03-10T12:50:00Z
m/2026-03-10T13:00:00Z/2026-03-10T13:30:00Z/1 1 2026-03-10T13:10:00Z
m/2026-03-10T13:30:00Z/2026-03-10T14:00:00Z/1 1 2026-03-10T13:50:00Z
m/2026-03-10T14:00:00Z/2026-04-01T00:00:00Z/1 5 2026-03-11T14:10:00Z`
	if inOrder(got) != want {
		t.Errorf("want\n%s\ngot\n%s", want, got)
	}
}

// A cut that meets another one gives way without an error of the server, which would abort its transaction.
func TestCutsMeetWithoutAnError(t *testing.T) {
	db := pgtest.Migrated(t)
	for _, committed := range []bool{false, true} {
		err := pgx.BeginTxFunc(t.Context(), db.Pool(), pgx.TxOptions{IsoLevel: pgx.RepeatableRead}, func(tx pgx.Tx) error {
			ours, err := store.Begin(t.Context(), within{tx}, pgx.TxOptions{}, &store.Wire{})
			if err != nil {
				return err
			}
			at, _, err := read(t.Context(), ours, store.Own, time.Time{})
			if err != nil {
				return err
			}
			theirs, err := db.Pool().Begin(t.Context())
			if err != nil {
				return err
			}
			defer theirs.Rollback(t.Context()) //nolint:errcheck // it may be committed
			if _, err := theirs.Exec(t.Context(), `UPDATE weir.cursors SET cut = cut + 1`); err != nil {
				return err
			}
			if committed {
				if err := theirs.Commit(t.Context()); err != nil {
					return err
				}
			}
			if err := store.Busy(at.lock(t.Context(), ours)); !errors.Is(err, store.ErrBusy) {
				t.Errorf("committed: %t: got %v, want ErrBusy", committed, err)
			}
			return nil
		})
		if err != nil {
			t.Errorf("committed: %t: %v", committed, err)
		}
	}
}

// After a pass, every relay rests for as long as it has taken. A backlog of rows, and slower meters, know no rest.
func TestPassesRest(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, api)
	const took = 200 * time.Millisecond
	pass := func(c *Cutter, transactions int) (rest time.Duration) {
		t.Helper()
		for range transactions {
			db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter) VALUES ('a', 'api')`)
		}
		c.round = Round{Began: time.Now().Add(-took)}
		if _, err := c.Cut(t.Context()); err != nil {
			t.Fatal(err)
		}
		err := db.Pool().QueryRow(t.Context(), `SELECT coalesce(rests_until - cut_at, '0') FROM weir.cursors`).Scan(&rest)
		if err != nil {
			t.Fatal(err)
		}
		return rest
	}
	first := &Cutter{DB: relaytest.Pool(t, db)}
	if rest := pass(first, 1); rest != 0 {
		t.Errorf("without early items, want no rest, got %v", rest)
	}
	db.Exec(t, `UPDATE weir.meters SET every = '1 minute', early_every = '1 second'`)
	first.span = 1
	if rest := pass(first, 3); rest != 0 {
		t.Errorf("during a backlog, want no rest, got %v", rest)
	}
	first.span = 1 << 30 // other tests take transaction ids too
	if rest := pass(first, 1); rest < took {
		t.Errorf("want a rest of %v or more, got %v", took, rest)
	}
}
