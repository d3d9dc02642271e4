// Package guest checks that weir is a guest: an application's transactions fail, wait and use transaction ids with weir
// as they do with a plain table in its place. It has only tests.
//
// A new way in belongs in ways, and new background work in host.upkeep.
package guest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// producers is how many transactions are open at once.
const producers = 8

// harm is what a round of transactions has cost the application.
type harm struct {
	errors    int
	lockWaits int // for another producer, or of more than lock_timeout for upkeep
	xids      int // that the first half of the transactions have used
}

func TestApplicationDoesNotNotice(t *testing.T) {
	pgtest.Long(t)
	h := newHost(t)
	for _, level := range []pgx.TxIsoLevel{pgx.Serializable, pgx.RepeatableRead, pgx.ReadCommitted} {
		t.Run(string(level), func(t *testing.T) {
			without := h.round(t, level, plain, func() error { return nil })
			if want := (harm{xids: producers / 2}); without != want {
				t.Fatalf("without weir: want %+v, got %+v", want, without)
			}
			for _, w := range ways {
				t.Run(w.name, func(t *testing.T) {
					if with := h.round(t, level, w.write, h.upkeep); with != without {
						t.Errorf("with weir %+v, without it %+v", with, without)
					}
				})
			}
		})
	}
	if d := h.done; d.items == 0 || d.ids == 0 || d.made == 0 || d.emptied == 0 {
		t.Errorf("upkeep has left out some of its work: %+v", d)
	}
}

// round opens a transaction for each producer, and runs upkeep behind their snapshots. Half of them then write, and the
// others write while upkeep runs again. None commits before all have written, so all overlap, and a wait for another
// producer ends in a timeout.
func (h *host) round(t *testing.T, level pgx.TxIsoLevel, write writer, upkeep func() error) harm {
	ctx := t.Context()
	var got harm
	note := func(err error) {
		if pg, ok := errors.AsType[*pgconn.PgError](err); ok && pg.Code == "55P03" {
			got.lockWaits++
		} else if err != nil && !errors.Is(err, pgx.ErrTxCommitRollback) {
			got.errors++
			t.Log(err)
		}
	}
	produce := func(txs []pgx.Tx) {
		for _, tx := range txs {
			for range 2 {
				h.written++
				if err := write(ctx, tx, fmt.Sprint("r", h.written)); err != nil {
					note(err)
					break
				}
			}
		}
	}
	var txs []pgx.Tx
	for range producers {
		tx, err := h.app.BeginTx(ctx, pgx.TxOptions{IsoLevel: level})
		must(t, err)
		defer tx.Rollback(context.WithoutCancel(ctx)) //nolint:errcheck // it has ended, unless the test has failed
		_, err = tx.Exec(ctx, `SET LOCAL lock_timeout = '2s'; SELECT 1`)
		must(t, err)
		txs = append(txs, tx)
	}
	must(t, upkeep())

	before := h.nextXID(t)
	produce(txs[:producers/2])
	got.xids = h.nextXID(t) - before - 1

	var beside sync.WaitGroup
	var err error
	beside.Go(func() { err = upkeep() })
	produce(txs[producers/2:])
	for _, tx := range txs {
		note(tx.Commit(ctx))
	}
	beside.Wait()
	must(t, err)
	return got
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
