package pass

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/migrations"
)

type numeric = pgtype.Numeric

var seed = flag.Uint64("seed", 1, "what the producers of TestEveryRowOnce draw from")

// stage is a server with meters, edges, and a model of both.
type stage struct {
	cluster *postgres.Cluster
	url     string
	db      *pgxpool.Pool
	now     time.Time
	model
	written journal
}

func newStage(t *testing.T) *stage {
	t.Helper()
	return stageOn(t, newCluster(t), "postgres")
}

func newCluster(t *testing.T) *postgres.Cluster {
	t.Helper()
	return pgtest.Installed(t, map[string]string{"max_prepared_transactions": "20"})
}

func stageOn(t *testing.T, cluster *postgres.Cluster, database string) *stage {
	t.Helper()
	s := &stage{cluster: cluster, url: cluster.URL(database), now: time.Now().Truncate(time.Second)}
	if err := migrations.Up(t.Context(), s.url); err != nil {
		t.Fatal(err)
	}
	var err error
	if s.db, err = pgxpool.New(t.Context(), s.url); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.db.Close)
	s.model = model{meters: map[string]rule{
		"sum":    {"sum", time.Hour, []string{"region"}},
		"fine":   {"sum", 5 * time.Minute, nil},
		"count":  {"count", time.Hour, nil},
		"last":   {"last", 15 * time.Minute, []string{"region"}},
		"max":    {"max", time.Hour, nil},
		"unique": {"unique", time.Hour, []string{"region"}},
	}, edges: map[string][]time.Time{
		"acme": {s.now.Add(-100 * time.Minute), s.now.Add(-99 * time.Minute), s.now.Add(-1234 * time.Second)},
		"ünal": {s.now.Add(-time.Hour).Truncate(time.Hour)},
	}}
	for name, r := range s.meters {
		s.exec(t, `INSERT INTO weir.meters (meter, aggregate, width, dimensions, mode, grace, every) VALUES ($1, $2, $3, coalesce($4, '{}'::text[]), 'test', '0', '1 minute')`,
			name, r.aggregate, r.width, r.dimensions)
	}
	for tenant, edges := range s.edges {
		s.exec(t, `INSERT INTO weir.edges (tenant_key, at) SELECT $1, unnest($2::timestamptz[])`, tenant, edges)
	}
	// The first rows go into the default partition, others into partitions of their own, and the last ones into the
	// default one again.
	s.exec(t, `
DO $$
DECLARE lo bigint := pg_snapshot_xmax(pg_current_snapshot())::text::bigint + 100;
BEGIN
    FOR n IN 1..5 LOOP
        EXECUTE format('CREATE TABLE weir.usage_%s (LIKE weir.usage INCLUDING ALL)', n);
        EXECUTE format('ALTER TABLE weir.usage ATTACH PARTITION weir.usage_%s FOR VALUES FROM (%L) TO (%L)', n, lo, lo + 50);
        INSERT INTO weir.usage_partitions (name, lo, hi) VALUES ('usage_' || n, lo::text::xid8, (lo + 50)::text::xid8);
        lo := lo + 50;
    END LOOP;
END $$`)
	return s
}

// partitions lists those that have rows.
func (s *stage) partitions(t *testing.T) (names []string) {
	t.Helper()
	if err := s.db.QueryRow(t.Context(), `SELECT array_agg(name) FROM weir.usage_partitions WHERE rows > 0`).Scan(&names); err != nil {
		t.Fatal(err)
	}
	return names
}

func (s *stage) connect(t *testing.T) *pgx.Conn {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), s.url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close(context.WithoutCancel(t.Context())) })
	return conn
}

func (s *stage) exec(t *testing.T, sql string, args ...any) {
	t.Helper()
	if _, err := s.db.Exec(t.Context(), sql, args...); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
}

// run has producers write transactions each, while each of cutters cuts all the time.
func (s *stage) run(t *testing.T, seed uint64, producers, transactions int, cutters ...*Cutter) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var cutting, producing sync.WaitGroup
	var cuts pulse
	for _, c := range cutters {
		cutting.Go(func() {
			for ctx.Err() == nil {
				_, _ = c.Cut(ctx) // what failed is done again
				if sum := c.large.next(); sum != nil {
					cutting.Go(func() { _ = sum.run(ctx, c.DB) }) // if it fails, a cut reads the rows
				}
				cuts.beat()
			}
		})
	}
	for i := range producers {
		p := &producer{fmt.Sprint("p", i), s.connect(t), rand.New(rand.NewPCG(seed, uint64(i))), s.now, &s.written, &cuts,
			time.Duration(i) * time.Microsecond}
		producing.Go(func() {
			for n := range transactions {
				if err := p.transact(ctx, n); err != nil {
					t.Errorf("producer %d: %v", i, err)
					return
				}
			}
		})
	}
	producing.Wait()
	stop()
	cutting.Wait()
}

// finish cuts until everything is counted and emitted.
func (s *stage) finish(ctx context.Context, c *Cutter) error {
	for range 1000 {
		if sum := c.large.next(); sum != nil {
			_ = sum.run(ctx, c.DB) // if it fails, a cut reads the rows
		}
		if _, err := s.db.Exec(ctx, `UPDATE weir.windows SET next_at = now() WHERE next_at > now()`); err != nil {
			return err
		}
		done, err := c.Cut(ctx)
		if err != nil && !errors.Is(err, store.ErrBusy) {
			return err
		}
		if err == nil && !done.More && !done.Large && done.Rows == 0 && done.Items == 0 && done.Next.IsZero() {
			return nil
		}
	}
	return errors.New("cuts don't come to an end")
}

// Whatever producers do at the same time, each committed row is in one window once, and billed once.
func TestEveryRowOnce(t *testing.T) {
	pgtest.Long(t)
	s := newStage(t)
	good, clumsy, slow := cutter(t, s.url), cutter(t, s.url), cutter(t, s.url)
	slow.span, slow.Pace, slow.Items = 1, 1, 3
	good.large.rows, clumsy.large.rows = 5, 5
	clumsy.DB = &broken{DB: clumsy.DB, kill: func(int, bool) bool { return rand.IntN(20) == 0 }}
	ctx, stop := context.WithCancel(t.Context())
	var trimming sync.WaitGroup
	trimming.Go(func() { // rows go as soon as they are counted
		for ctx.Err() == nil {
			if _, err := s.db.Exec(ctx, `SELECT weir.trim_usage('0')`); err != nil && ctx.Err() == nil && !errors.Is(store.Busy(err), store.ErrBusy) {
				t.Error(err)
				return
			}
		}
	})
	s.run(t, *seed, 6, 100, good, clumsy, slow)
	stop()
	trimming.Wait()
	if err := s.finish(t.Context(), good); err != nil {
		t.Fatal(err)
	}
	if err := s.prove(t.Context(), s.db, s.written.rows); err != nil {
		t.Fatal(err)
	}
	if parts := s.partitions(t); len(parts) < 4 {
		t.Errorf("rows are in %v only", parts)
	}
	s.exec(t, `SELECT weir.trim_usage('0')`)
	var emptied int
	if err := s.db.QueryRow(t.Context(), `SELECT count(emptied_at) FROM weir.usage_partitions`).Scan(&emptied); err != nil || emptied == 0 {
		t.Errorf("no partition was emptied, %v", err)
	}
	t.Logf("%d rows, %d partitions emptied", len(s.written.rows), emptied)
}

// A cut that is killed before or after any of its statements has happened whole, or not at all.
func TestKilledAtEachStep(t *testing.T) {
	pgtest.Long(t)
	s := newStage(t)
	p := producer{conn: s.connect(t), rand: rand.New(rand.NewPCG(2, 0)), now: s.now}
	c := cutter(t, s.url)
	db := &broken{DB: c.DB}
	c.DB = db
	for step := 1; ; step++ {
		for _, after := range []bool{false, true} {
			rows := p.rows(50)
			if err := p.insert(t.Context(), rows); err != nil {
				t.Fatal(err)
			}
			s.written.add(rows...)
			db.kill = func(n int, late bool) bool { return n == step && late == after }
			_, err := c.Cut(t.Context())
			db.kill = nil
			if err == nil { // it has fewer steps
				if step < 10 {
					t.Errorf("a cut has only %d steps", step-1)
				}
				return
			}
			if !errors.Is(err, errKilled) {
				t.Fatalf("step %d: %v", step, err)
			}
			if err := s.finish(t.Context(), c); err != nil {
				t.Fatalf("after step %d: %v", step, err)
			}
			if err := s.prove(t.Context(), s.db, s.written.rows); err != nil {
				t.Fatalf("killed at step %d, after it: %v: %v", step, after, err)
			}
		}
	}
}

// Each mutant of the cut loses usage or counts it twice, and the audit notices.
func TestMutants(t *testing.T) {
	pgtest.Long(t)
	for name, m := range map[string]struct {
		old, new string
		options  func(pgx.TxOptions) pgx.TxOptions
	}{
		"forgets what ran at the cursor's snapshot": {old: "xact = ANY ('{", new: "false AND xact = ANY ('{"},
		"begins at the oldest that ran":             {old: "WHERE (xact >= '", new: "WHERE (xact >= (SELECT pg_snapshot_xmin(snapshot)::text FROM weir.cursors)::xid8 AND xact > '0' AND xact <> '"},
		"takes the subtransaction's id":             {old: "weir.usage WHERE (", new: "(SELECT tableoid, tenant_key, meter, value, at, dimensions, key, xmin::text::xid8 AS xact FROM weir.usage) u WHERE ("},
		"each statement has its own snapshot": {options: func(o pgx.TxOptions) pgx.TxOptions {
			o.IsoLevel = pgx.ReadCommitted
			return o
		}},
		"emits without remembering": {old: "SET emitted = o.emitted::numeric", new: "SET emitted = w.emitted + 0 * o.emitted::numeric"},
		"overwrites a window":       {old: "ELSE w.total + excluded.total END", new: "ELSE excluded.total END"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStage(t)
			var found atomic.Int64
			mutate := func(c *Cutter) *Cutter {
				db := &broken{DB: c.DB, options: m.options}
				if m.old != "" {
					db.rewrite = replacing(m.old, m.new, &found)
				}
				c.DB = db
				return c
			}
			one, two := mutate(cutter(t, s.url)), mutate(cutter(t, s.url))
			var err error
			for round := uint64(0); round < 5 && err == nil; round++ {
				s.run(t, round, 4, 40, one, two)
				if err = s.finish(t.Context(), one); err == nil {
					err = s.prove(t.Context(), s.db, s.written.rows)
				}
			}
			if err == nil {
				t.Error("it isn't noticed")
			}
			if m.old != "" && found.Load() == 0 {
				t.Errorf("the cut has no %q", m.old)
			}
			t.Log(err)
		})
	}
}
