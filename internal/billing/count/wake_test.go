package count

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/count/cadence"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

const everySecond = `UPDATE weir.meters SET every = '1 minute', early_every = '1 second'`

// looked returns what a look finds. On a busy machine, one may run out of time.
func looked(t *testing.T, db store.DB) (found cadence.Look) {
	t.Helper()
	pgtest.Eventually(t, time.Minute, func() (err error) {
		found, err = lookForUsage(t.Context(), db, time.Now())
		return err
	})
	return found
}

// A look finds new rows, and a window whose turn has come. It finds nothing in a pass's own commit.
func TestLookFindsOnlyUsage(t *testing.T) {
	h := newHurried(t, 10*time.Second)
	finds := func(rows, turn bool, turnIn time.Duration) {
		t.Helper()
		if l := looked(t, h.db); l.NewRows != rows || l.TurnHasCome != turn || l.TurnIn != turnIn {
			t.Fatalf("want rows %t, a turn %t and the next in %v, got %+v", rows, turn, turnIn, l)
		}
	}
	finds(false, false, 0)
	h.use("a", 5, 0)
	finds(true, false, 0)
	h.sends("a 5")
	finds(false, false, 0)

	h.after(3 * time.Second)
	h.use("a", 1, 0)
	h.sends("")
	finds(false, false, 7*time.Second)
	h.after(7 * time.Second)
	finds(false, false, 0) // its usage gathers
	h.accept("a")
	finds(false, true, 0)
	h.sends("a 1")
	finds(false, false, 0)
}

func TestLookFindsTheRowsOfAnAttachedTable(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, everyAggregate)
	db.Exec(t, `CREATE TABLE facts (value numeric, at timestamptz DEFAULT now(), weir_xact xid8 DEFAULT pg_current_xact_id());
		CREATE INDEX ON facts (weir_xact);
		CREATE VIEW weir.source_facts AS
		SELECT text 't' AS tenant_key, text 'sum' AS meter, value, at, jsonb '{}' AS dimensions, NULL::text AS key, weir_xact AS xact FROM facts;
		SELECT weir.attach_usage('facts'); SELECT weir.guard('source_facts')`)
	db.Exec(t, `INSERT INTO facts VALUES (1)`)
	pool := relaytest.Pool(t, db)
	if !looked(t, pool).NewRows {
		t.Error("the row isn't found")
	}
	cutAll(t, &pass.Cutter{DB: pool, Source: "facts"})
	if looked(t, pool).NewRows {
		t.Error("the row is found after it is counted")
	}
}

// A commit that waits for a standby is in the WAL already. The next tick after its wait counts it, however long that was.
func TestCommitThatWaitsForAStandby(t *testing.T) {
	pgtest.LongCore(t)
	p := newPaced(t, 1)
	p.exec(everySecond)
	c := p.counters[0]
	c.Sparing = time.Hour
	c.Position = func() uint64 { return 7 }
	p.tick()
	p.tick()
	standbys := func(names string) {
		p.exec(`ALTER SYSTEM SET synchronous_standby_names = '` + names + `'`)
		p.exec(`SELECT pg_reload_conf()`)
		pgtest.Eventually(t, time.Minute, func() bool { return looked(t, c.DB).Synchronous == (names != "") })
		p.exec(`CHECKPOINT`) // the checkpointer tells backends whether commits have to wait
	}
	standbys("absent")
	producer := pgtest.Open(t, p.url, nil)
	committed := make(chan error, 1)
	go func() {
		_, err := producer.Exec(t.Context(), `INSERT INTO weir.usage (tenant_key, meter) VALUES ('a', 'api')`)
		committed <- err
	}()
	pgtest.Eventually(t, time.Minute, func() bool {
		return text(t, p.db, `SELECT count(*)::text FROM pg_stat_activity WHERE wait_event = 'SyncRep'`) == "1"
	})
	if c.plan().Looked(looked(t, c.DB)) != cadence.Wait {
		t.Fatal("a pass for a row that isn't visible")
	}

	now := time.Now()
	tickIsIdle := func() bool {
		now = now.Add(time.Second)
		if c.plan().Tick(now, 8) == cadence.Glance {
			c.plan().Glanced(now, 8, looked(t, c.DB).Sight)
		}
		return c.plan().Idle()
	}
	for range 20 {
		if !tickIsIdle() {
			t.Fatal("a tick has found work")
		}
	}
	standbys("")
	if err := <-committed; err != nil {
		t.Fatal(err)
	}
	if tickIsIdle() {
		t.Error("the row waits for more than a tick")
	}
}

// Neither the relay that makes extra passes nor the other one takes a report of ten seconds for an old snapshot.
func TestExtraPassesDoNotAgeASnapshot(t *testing.T) {
	pgtest.LongCore(t)
	p := newPaced(t, 2)
	p.exec(everySecond)
	var log strings.Builder
	for _, c := range p.counters {
		c.Logger = slog.New(slog.NewTextHandler(&log, nil))
	}
	p.second(1, 1)
	woken := p.counters[0]
	defer p.snapshot()()
	for range 10 {
		for range 4 {
			p.record(1, 1)
			woken.count(t.Context(), 0)
		}
		p.second(1, 1)
	}
	if strings.Contains(log.String(), "old snapshot") {
		t.Errorf("after ten seconds: %s", &log)
	}
	for range 10 {
		p.second(1, 1)
	}
	woken.plan().Streamed()
	if _, looks := woken.plan().NextLook(time.Now()); looks || !strings.Contains(woken.Status().SlowedBy, "application report") {
		t.Errorf("after twenty seconds: looks %t, with %+v", looks, woken.Status())
	}
}

// The next tick is an hour away, so only the stream's signal can have the row counted. However slow the machine is, no
// look leaves it to that tick.
func TestStreamWakesTheCounter(t *testing.T) {
	pgtest.LongCore(t)
	p := newPaced(t, 1)
	p.exec(everySecond)
	c := p.counters[0]
	streamed := make(chan struct{}, 1)
	c.Streamed = streamed
	p.tick()
	c.plan().Tick(time.Now().Add(time.Hour), 0)
	p.record(1, 1)
	looked(t, c.DB) // a session's first look is the slowest, and one that runs out of time puts the next off for long

	ctx, stop := context.WithCancel(t.Context())
	var waiting sync.WaitGroup
	defer waiting.Wait()
	defer stop()
	waiting.Go(func() { c.awaitTick(ctx) })
	pgtest.Eventually(t, 2*time.Minute, func() bool {
		if len(streamed) == 0 {
			streamed <- struct{}{}
		}
		return c.Status().Rows == 1
	})
}
