package count

import (
	"context"
	"log/slog"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/migrations"
)

// paced is a server of its own, since any transaction on a shared one may be an old snapshot. The
// test gives the ticks, each of which stands for a second.
type paced struct {
	t        *testing.T
	url      string
	db       *pgxpool.Pool
	counters []*Counter
	pools    []*connect.Pool
}

func newPaced(t *testing.T, relays int) *paced {
	t.Helper()
	url := pgtest.Installed(t, map[string]string{"autovacuum": "off"}).URL("postgres")
	if err := migrations.Up(t.Context(), url); err != nil {
		t.Fatal(err)
	}
	db, err := pgxpool.New(t.Context(), url+"&pool_max_conns=1")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(db.Close)
	p := &paced{t: t, url: url, db: db}
	p.exec(`INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('api', 'sum', 'test')`)
	for range relays {
		pool, err := connect.Open(t.Context(), url, 1, machine.SessionParameters())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(pool.Close)
		p.pools = append(p.pools, pool)
		p.counters = append(p.counters, &Counter{DB: pool, Logger: slog.New(slog.NewTextHandler(t.Output(), nil))})
	}
	return p
}

func (p *paced) exec(sql string, args ...any) {
	p.t.Helper()
	if _, err := p.db.Exec(p.t.Context(), sql, args...); err != nil {
		p.t.Fatal(err)
	}
}

// nextMonthSQL is a time whose period doesn't end during a test.
const nextMonthSQL = `date_trunc('month', pg_postmaster_start_time(), 'UTC') + interval '45 days'`

func (p *paced) record(tenants, rows int) {
	p.exec(`INSERT INTO weir.usage (tenant_key, meter, at) SELECT 't' || i % $1, 'api', `+nextMonthSQL+` FROM generate_series(1, $2) i`, tenants, rows)
}

// second records rows for some tenants, and gives each relay a tick.
func (p *paced) second(tenants, rows int) {
	p.record(tenants, rows)
	p.tick()
}

func (p *paced) tick() {
	for _, c := range p.counters {
		c.tick(p.t.Context())
	}
}

// snapshot opens one, and returns the function that ends it.
func (p *paced) snapshot() (end func()) {
	conn, err := pgx.Connect(p.t.Context(), p.url+"&application_name=report")
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { conn.Close(context.WithoutCancel(p.t.Context())) })
	run := func(sql string) {
		if _, err := conn.Exec(p.t.Context(), sql); err != nil {
			p.t.Fatal(err)
		}
	}
	run(`BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1`)
	return func() { run(`COMMIT`) }
}

// pages returns how many pages of weir's tables and indexes the sessions of db ask for during do.
func (p *paced) pages(db machine.DB, do func()) int {
	read := func() int {
		for _, sql := range []string{`SELECT pg_stat_force_next_flush()`, `SELECT`} {
			if _, err := db.Exec(p.t.Context(), sql); err != nil {
				p.t.Fatal(err)
			}
		}
		var n int
		rows, err := db.Query(p.t.Context(), `
SELECT sum(pg_stat_get_blocks_fetched(oid))::bigint FROM pg_class WHERE relnamespace = 'weir'::regnamespace`)
		if err := fetch.Of("pages", rows, err).One(&n); err != nil {
			p.t.Fatal(err)
		}
		return n
	}
	before := read()
	do()
	return read() - before
}

// minute returns the pages that a minute's ticks read, and the most that one call of usage_so_far reads.
func (p *paced) minute(tenants, rows int) (ticks, soFar int) {
	for range 60 {
		p.record(tenants, rows)
		soFar = max(soFar, p.pages(p.db, func() { p.exec(`SELECT weir.usage_so_far('t1', 'api', ` + nextMonthSQL + `)`) }))
		ticks += p.pages(p.pools[0], p.tick)
	}
	return ticks, soFar
}

// After a snapshot of 15 minutes, a minute's passes and a call of usage_so_far read at most five
// times as many pages as without it.
func TestOldSnapshotCostsLittle(t *testing.T) {
	pgtest.Long(t)
	const tenants, rows = 200, 1000 // a second
	p := newPaced(t, 1)
	p.second(tenants, rows)
	ticks, soFar := p.minute(tenants, rows)
	p.snapshot()
	for range 14 * 60 {
		p.second(tenants, rows)
	}
	ticksThen, soFarThen := p.minute(tenants, rows)
	t.Logf("pages of a minute's passes: %d, then %d; of usage_so_far: %d, then %d", ticks, ticksThen, soFar, soFarThen)
	if ticksThen > 5*ticks || soFarThen > 5*soFar {
		t.Error("that is more than five times as many")
	}
}

// Two relays rest together and name the transaction. No row waits for a minute, and neither a flush
// nor the end of a period waits at all.
func TestRestsUnderAnOldSnapshot(t *testing.T) {
	pgtest.LongCore(t)
	p := newPaced(t, 2)
	cuts := func() int {
		n, _ := strconv.Atoi(text(t, p.db, `SELECT cut::text FROM weir.cursors`))
		return n
	}
	// untilCut returns after how many seconds the next cut has come.
	untilCut := func() (seconds int) {
		for was := cuts(); cuts() == was; seconds++ {
			p.second(1, 1)
		}
		return seconds
	}
	end := p.snapshot()
	for range 45 {
		if seconds := untilCut(); seconds > 46 {
			t.Fatalf("no cut for %d seconds", seconds)
		}
	}
	if seconds := untilCut(); seconds < 20 {
		t.Fatalf("a cut after %d seconds", seconds)
	}
	for _, c := range p.counters {
		if got := c.Status().SlowedBy; !strings.Contains(got, "application report") {
			t.Errorf("slowed by %q", got)
		}
	}
	items := func(tenant string) bool {
		return text(t, p.db, `SELECT EXISTS (SELECT FROM weir.outbox WHERE tenant_key = $1)::text`, tenant) == "true"
	}
	const row = `INSERT INTO weir.usage (tenant_key, meter, at) VALUES ($1, 'api', now() - interval '10 seconds')`

	p.exec(row, "flushed")
	p.exec(`INSERT INTO weir.flushes (tenant_key) VALUES ('flushed')`)
	if p.tick(); !items("flushed") {
		t.Error("a flush waits")
	}

	p.exec(`INSERT INTO weir.edges (tenant_key, at) VALUES ('ended', date_trunc('second', now())), ('ends', date_trunc('second', now()) + interval '150 s')`)
	p.exec(row, "ends")
	untilCut()
	untilCut()
	p.exec(row, "ended")
	if p.tick(); !items("ended") {
		t.Error("a row waits whose period has ended")
	}

	untilCut()
	p.exec(`UPDATE weir.windows SET next_at = clock_timestamp() WHERE tenant_key = 'ends'`) // its time has come
	if p.tick(); !items("ends") {
		t.Error("a window waits whose period ends")
	}

	end()
	if seconds := untilCut(); seconds != 1 || p.counters[0].Status().SlowedBy != "" {
		t.Errorf("without the snapshot: a cut after %d seconds, and %+v", seconds, p.counters[0].Status())
	}
}

// A report of a minute or two must not delay usage that is meant to leave within a second. A longer one does, gradually.
func TestEarlyItemsBesideAnOldSnapshot(t *testing.T) {
	pgtest.Long(t)
	p := newPaced(t, 1)
	p.exec(`UPDATE weir.meters SET every = '1 minute', early_every = '1 second'`)
	cutsIn := func(seconds int) int {
		before, _ := strconv.Atoi(text(t, p.db, `SELECT cut::text FROM weir.cursors`))
		for range seconds {
			p.second(1, 1)
		}
		after, _ := strconv.Atoi(text(t, p.db, `SELECT cut::text FROM weir.cursors`))
		return after - before
	}
	defer p.snapshot()()
	if cuts := cutsIn(100); cuts != 100 {
		t.Errorf("want a cut in each of the first 100 seconds, got %d", cuts)
	}
	cutsIn(30)
	if cuts := cutsIn(20); cuts != 10 || p.counters[0].Status().SlowedBy == "" {
		t.Errorf("want every other cut left out then, and a reason; got %d cuts in 20 seconds, and %+v", cuts, p.counters[0].Status())
	}
}
