package pass

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// bulk is a database whose cutters take more than three rows for a large transaction.
type bulk struct {
	*testing.T
	db *pgtest.DB
}

func newBulk(t *testing.T) bulk {
	db := pgtest.Migrated(t)
	db.Exec(t, everyAggregate+`; UPDATE weir.meters SET grace = '0'`)
	return bulk{t, db}
}

func (b bulk) cutter() *Cutter {
	c := cutter(b.T, b.db.URL())
	c.large.rows = 3
	return c
}

func (b bulk) use(tenant, meter string, n int) { b.db.Exec(b.T, rowsOf(tenant, meter, n)) }

// cut wants one cut to count rows, and to leave out a large transaction or not. The audit must agree after each.
func (b bulk) cut(c *Cutter, rows int64, large bool) Cut {
	b.Helper()
	done, err := c.Cut(b.Context())
	if err != nil || done.Rows != rows || done.Large != large || large && done.Items > 0 {
		b.Fatalf("want %d rows and Large %t, got %+v, %v", rows, large, done, err)
	}
	audits, err := report.ReadAudit(b.Context(), b.db.Pool())
	if err != nil {
		b.Fatal(err)
	}
	for _, a := range audits {
		if a.Drift() {
			b.Fatalf("audit: %+v", a)
		}
	}
	return done
}

func (b bulk) sum(c *Cutter, want error) {
	b.Helper()
	if err := c.large.next().run(b.Context(), c.DB); !errors.Is(err, want) {
		b.Fatalf("the sum: want %v, got %v", want, err)
	}
}

func (b bulk) wants(sql, want string) {
	b.Helper()
	if got := text(b.T, b.db.Pool(), sql); got != want {
		b.Errorf("%s: want %s, got %s", sql, want, got)
	}
}

// Other usage is counted while a large transaction is added up. Nothing takes that one for counted meanwhile.
func TestSmallTransactionsPassALargeOne(t *testing.T) {
	pgtest.LongCore(t)
	for _, seen := range []bool{false, true} {
		t.Run(fmt.Sprint("seen running: ", seen), func(t *testing.T) {
			b := newBulk(t)
			c := b.cutter()
			commit(t, b.db, func(tx pgx.Tx) error {
				_, err := tx.Exec(t.Context(), rowsOf("a", "sum", 10))
				if seen {
					b.use("early", "sum", 1)
					b.cut(c, 1, false)
				}
				return err
			})
			b.use("a", "sum", 3)
			b.cut(c, 3, true)
			b.db.Exec(t, `INSERT INTO weir.flushes (tenant_key) VALUES ('a')`)
			b.use("b", "sum", 2)
			b.cut(c, 2, true)
			b.wants(`SELECT count(done_at)::text FROM weir.flushes WHERE edge IS NULL`, "0")
			b.wants(`SELECT (pg_snapshot_xmin(snapshot) <= (SELECT xact FROM weir.usage WHERE value = 10))::text FROM weir.cursors`, "true") // trimming stops there
			if p, err := report.ReadProgress(t.Context(), b.db.Pool()); err != nil || !p.Sources[0].Uncounted || p.Sources[0].Problem != "" {
				t.Errorf("got %+v, %v", p, err)
			}
			b.sum(c, nil)
			b.cut(c, 10, false)
			b.wants(`SELECT string_agg(payload ->> 'value', ' ') FROM weir.outbox WHERE tenant_key = 'a'`, "61")
			b.wants(`SELECT count(done_at)::text FROM weir.flushes WHERE edge IS NULL`, "1")
			b.cut(c, 0, false)
		})
	}
}

// The cut after a sum doesn't read the rows again, not even for another tenant's unknown meter.
func TestSummedRowsAreReadOnce(t *testing.T) {
	b := newBulk(t)
	c := b.cutter()
	b.use("a", "sum", 10)
	b.cut(c, 0, true)
	b.sum(c, nil)
	b.use("b", "unknown", 1)
	var found atomic.Int64
	c.DB = &broken{DB: c.DB, rewrite: replacing("key FROM weir.usage WHERE xact = ANY", "key FROM weir.usage WHERE 1 / (value - 10) < 1 AND xact = ANY", &found)}
	b.cut(c, 11, false)
	if found.Load() != 1 {
		t.Error("the fold has no separate query for summed rows")
	}
}

// Whatever happens between a sum and its cut, the bill is that of cuts which leave nothing out.
func TestLargeTransactionsBillTheSame(t *testing.T) {
	pgtest.Long(t)
	for name, meanwhile := range map[string]string{
		"nothing":          `SELECT`,
		"a later level":    `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('t', 'last', 4, '2026-03-10T12:30:00Z')`,
		"an earlier level": `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('t', 'last', 40, '2026-03-10T12:10:05Z')`,
		"the same keys":    rowsOf("t", "unique", 3),
	} {
		t.Run(name, func(t *testing.T) {
			bill := func(rows int, summed bool) string {
				b := newBulk(t)
				c := b.cutter()
				c.large.rows = rows
				var all []string
				for _, meter := range []string{"sum", "count", "last", "max", "unique"} {
					b.use("t", meter, 1)
					all = append(all, rowsOf("t", meter, 10))
				}
				emitted(t, b.db, c, "")
				b.db.Exec(t, `UPDATE weir.meters SET grace = '1 day'`)
				cutAll(t, c)
				b.db.Exec(t, strings.Join(all, ";"))
				cutAll(t, c)
				if summed {
					b.sum(c, nil)
				}
				b.db.Exec(t, meanwhile)
				cutAll(t, c)
				if c.large.sum != nil {
					_ = c.large.next().run(t.Context(), c.DB) // a cut may have counted its rows
					cutAll(t, c)
				}
				emitted(t, b.db, c, "")
				return text(t, b.db.Pool(), billSQL)
			}
			want := bill(0, false)
			for _, summed := range []bool{false, true} {
				if got := bill(3, summed); got != want {
					t.Errorf("after the sum: %t: want %s, got %s", summed, want, got)
				}
			}
		})
	}
}

// A maximum moves to a new customer after its counted usage. What was committed before the change stays with the old one.
func TestLargeTransactionsKeepTheirDestination(t *testing.T) {
	for _, summed := range []bool{false, true} {
		b := newBulk(t)
		c := b.cutter()
		b.db.Exec(t, `INSERT INTO weir.edges SELECT 't', date_trunc('hour', now()) + days * interval '1 day' FROM unnest('{-9,9}'::int[]) days`)
		b.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, at) VALUES ('t', 'max', now() - interval '1 hour')`)
		emitted(t, b.db, c, "")
		b.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value) SELECT 't', 'max', generate_series(1, 10)`)
		b.cut(c, 0, true)
		if summed {
			b.sum(c, nil)
		}
		b.db.Exec(t, `INSERT INTO weir.customers (tenant_key, exporter, customer) VALUES ('t', 'stripe', 'cus_2')`)
		b.cut(c, 10, false)
		b.wants(`SELECT string_agg(concat_ws(' ', payload ->> 'customer', payload ->> 'value'), ', ' ORDER BY id) FROM weir.outbox`, "t 1, t 9")
	}
}

// A sum that no longer fits is not counted: its rows are, once.
func TestSumsThatDontFit(t *testing.T) {
	pgtest.LongCore(t)
	const totals = `SELECT string_agg(concat(rows, ' ', total), ', ' ORDER BY from_at) FROM weir.windows`
	for name, test := range map[string]struct {
		meanwhile func(bulk, *Cutter)
		rows      int64
		want      string
	}{
		"another relay has counted them": {func(b bulk, _ *Cutter) { b.cut(cutter(b.T, b.db.URL()), 10, false); b.use("t", "sum", 1) }, 1, "11 56"},
		"the meter has changed": {func(b bulk, _ *Cutter) {
			b.db.Exec(b.T, `UPDATE weir.meters SET aggregate = 'count' WHERE meter = 'sum'`)
		}, 10, "10 10"},
		"an edge divides them": {func(b bulk, _ *Cutter) { b.db.Exec(b.T, `INSERT INTO weir.edges VALUES ('t', '2026-03-10T12:10:05Z')`) }, 10, "4 10, 6 45"},
		"it has failed":        {func(_ bulk, c *Cutter) { c.large.sum.groups, c.large.sum.err = "", errGroups }, 10, "10 55"},
		"it makes a cut fail": {func(b bulk, c *Cutter) {
			c.large.sum.groups = "["
			if _, err := c.try(b.Context(), false); err == nil {
				b.Fatal("the cut hasn't used the sum")
			}
		}, 10, "10 55"},
		"it is from before a failover": {func(b bulk, c *Cutter) {
			c.large.sum.history, c.large.sum.groups = "another", "[]"
			b.cut(c, 0, true)
			b.sum(c, nil)
		}, 10, "10 55"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newBulk(t)
			c := b.cutter()
			b.use("t", "sum", 10)
			b.cut(c, 0, true)
			b.sum(c, nil)
			test.meanwhile(b, c)
			b.cut(c, test.rows, false)
			b.wants(totals, test.want)
		})
	}
}

// One relay adds up a transaction. If it never ends, another one counts the rows.
func TestOneSumAtATime(t *testing.T) {
	b := newBulk(t)
	c := b.cutter()
	b.use("t", "sum", 10)
	commit(t, b.db, func(tx pgx.Tx) error {
		_, err := tx.Exec(t.Context(), strings.Replace(sumLockSQL, "try_", "", 1))
		for range 2 {
			b.cut(c, 0, true)
			b.sum(c, ErrSumming)
		}
		c.large.since = time.Now().Add(-sumPatience)
		b.cut(c, 10, false)
		return err
	})
}

// Large transactions in a row are each added up beside the cuts, until windows are due.
func TestLargeTransactionsDontStopBilling(t *testing.T) {
	b := newBulk(t)
	c := b.cutter()
	b.use("t", "sum", 10)
	b.cut(c, 0, true)
	b.sum(c, nil)
	b.use("t", "sum", 20)
	b.cut(c, 10, true)
	b.sum(c, nil)
	b.use("t", "sum", 30)
	if done := b.cut(c, 50, false); done.Items != 1 {
		t.Errorf("want an item, got %+v", done)
	}
}

// A relay that is killed at any step of leaving out, adding up or counting a large transaction counts each row once, also
// if another relay takes over.
func TestLargeKilledAtEachStep(t *testing.T) {
	pgtest.Long(t)
	s := newStage(t)
	p := producer{conn: s.connect(t), rand: rand.New(rand.NewPCG(3, 0)), now: s.now}
	pool := cutter(t, s.url).DB
	for at := 1; ; at++ {
		for _, n := range []int{12, 2} {
			var rows []row
			for range n {
				rows = append(rows, p.row())
			}
			if err := p.copy(t.Context(), rows); err != nil {
				t.Fatal(err)
			}
			s.written.add(rows...)
		}
		moment := 0 // before and after each step
		db := &broken{DB: pool, kill: func(int, bool) bool { moment++; return moment == at }}
		c := &Cutter{DB: db, large: large{rows: 3}}
		first, err := c.Cut(t.Context())
		if err == nil && !first.Large {
			t.Fatalf("nothing is left out: %+v", first)
		}
		if err == nil {
			err = c.large.next().run(t.Context(), db)
		}
		if err == nil {
			_, err = c.Cut(t.Context())
		}
		if err != nil && !errors.Is(err, errKilled) {
			t.Fatalf("moment %d: %v", at, err)
		}
		db.kill = nil
		if at%4 < 2 {
			c = &Cutter{DB: pool, large: large{rows: 3}}
		}
		if err := errors.Join(s.finish(t.Context(), c), s.prove(t.Context(), s.db, s.written.rows)); err != nil {
			t.Fatalf("killed at moment %d: %v", at, err)
		}
		if err == nil {
			return
		}
	}
}
