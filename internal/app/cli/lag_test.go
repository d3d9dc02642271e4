package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	relays "github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/migrations"
)

// lagging is a server of its own, with relays in processes of their own.
type lagging struct {
	t     *testing.T
	url   string
	pool  *pgxpool.Pool
	items int
	more  string // settings
}

const lagPatience = time.Minute

func (l *lagging) start() *relays.Relay {
	l.t.Helper()
	listen, err := relays.FreeAddress()
	must(err)
	dir := l.t.TempDir()
	config := filepath.Join(dir, "weir.yaml")
	must(os.WriteFile(config, fmt.Appendf(nil, `
database: {url: %q}
replication: {status_interval: 500ms, wal_sender_timeout: 10m}
http: {listen: %q}
lanes: {events: {type: 'null'}}
%s`, l.url, listen, l.more), 0o600))
	program, err := os.Executable()
	must(err)
	r, err := relays.Start(relays.Options{Program: program, Config: config, Home: dir, Listen: listen, Log: l.t.Output()})
	must(err)
	l.t.Cleanup(func() { _ = r.Kill() }) // it may have been killed already
	return r
}

func (l *lagging) number(sql string) (n float64) {
	l.t.Helper()
	if err := l.pool.QueryRow(l.t.Context(), sql).Scan(&n); err != nil {
		l.t.Fatal(err)
	}
	return n
}

func (l *lagging) exec(sql string, args ...any) {
	l.t.Helper()
	if _, err := l.pool.Exec(l.t.Context(), sql, args...); err != nil {
		l.t.Fatal(err)
	}
}

// deliver enqueues an item, and waits until it is accepted.
func (l *lagging) deliver() {
	l.t.Helper()
	l.items++
	l.exec(`INSERT INTO weir.outbox (exporter, tenant_key, subject_ref, mode, mapping_version, payload)
		VALUES ('events', 't', $1::int::text, 'test', '1', '{}')`, l.items)
	pgtest.Eventually(l.t, lagPatience, func() bool {
		return l.number(`SELECT count(*) FROM weir.deliveries WHERE state = 'accepted'`) == float64(l.items)
	})
}

func (l *lagging) bulk(rows int) {
	l.exec(`INSERT INTO application SELECT generate_series(1, $1::int)`, rows)
}

// unsent is how many bytes the walsender hasn't passed, by the server's own view.
func (l *lagging) unsent() float64 {
	return l.number(`SELECT coalesce(max(pg_current_wal_flush_lsn() - sent_lsn), 0)::float8 FROM pg_stat_replication`)
}

// catchUp waits until the walsender has read a bulk. That takes minutes on a busy machine, so only a standstill fails.
func (l *lagging) catchUp() {
	l.t.Helper()
	for left := l.unsent(); left > 1<<20; left = l.unsent() {
		pgtest.Eventually(l.t, lagPatience, func() bool { return l.unsent() <= max(1<<20, left-1<<20) })
	}
}

// stopWalsender stops that process while it waits, and so holds no lock.
func (l *lagging) stopWalsender() (resume func()) {
	l.t.Helper()
	var pid int
	pgtest.Eventually(l.t, lagPatience, func() error {
		return l.pool.QueryRow(l.t.Context(), `SELECT pid FROM pg_stat_activity WHERE wait_event ILIKE 'WalSenderWaitForWAL'`).Scan(&pid)
	})
	must(syscall.Kill(pid, syscall.SIGSTOP))
	resume = sync.OnceFunc(func() { must(syscall.Kill(pid, syscall.SIGCONT)) })
	l.t.Cleanup(resume)
	return resume
}

// gauge waits until a relay's metric is between two bounds, which are worked out for each try.
func (l *lagging) gauge(r *relays.Relay, name, label string, bounds func() (least, most float64)) {
	l.t.Helper()
	pgtest.Eventually(l.t, lagPatience, func() error {
		got, err := r.Metric(l.t.Context(), name, label)
		if least, most := bounds(); err == nil && (got < least || got > most) {
			err = fmt.Errorf("%s{%s} is %v, want %v to %v", name, label, got, least, most)
		}
		return err
	})
}

func exactly(n float64) func() (float64, float64) { return func() (float64, float64) { return n, n } }

// ageOf returns the bounds of the time since something happened, as soon as that is long enough to tell it from none.
func ageOf(then time.Time) func() (float64, float64) {
	return func() (float64, float64) {
		age := time.Since(then).Seconds()
		return max(3, age-3), age
	}
}

// current waits until the relays' gauges equal the table, and say so.
func (l *lagging) current(all ...*relays.Relay) {
	l.t.Helper()
	for _, r := range all {
		l.gauge(r, "weir_items", `state="accepted"`, exactly(float64(l.items)))
		l.gauge(r, "weir_items_age_seconds", "", func() (float64, float64) { return 0, 1 })
		l.gauge(r, "weir_replication_lag_seconds", "", exactly(0))
	}
}

// The gauges of lag and states agree with the server: with two relays, a stopped walsender, a bulk, and after a kill.
func TestLagGaugesAgreeWithTheServer(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	url := pgtest.Installed(t, map[string]string{"autovacuum": "off"}).URL("postgres")
	must(migrations.Up(t.Context(), url))
	pool, err := pgxpool.New(t.Context(), url)
	must(err)
	t.Cleanup(pool.Close)
	l := &lagging{t: t, url: url, pool: pool}
	l.exec(`CREATE TABLE application (id int)`)
	c := newCLI(t, "WEIR_DATABASE_URL="+url, "WEIR_HTTP_LISTEN=")

	leader := l.start()
	must(leader.AwaitStreaming(t.Context()))
	standby := l.start()
	l.deliver()
	l.current(leader, standby)

	stopped := time.Now()
	resume := l.stopWalsender()
	l.bulk(1_000_000)
	l.deliver()
	unsent := func() (float64, float64) { return 0.99 * l.unsent(), 1.01 * l.unsent() }
	l.gauge(leader, "weir_replication_lag_bytes", "", unsent)
	l.gauge(leader, "weir_replication_lag_seconds", "", ageOf(stopped))
	l.gauge(standby, "weir_replication_lag_seconds", "", exactly(0))
	for _, r := range []*relays.Relay{leader, standby} {
		l.gauge(r, "weir_items", `state="accepted"`, exactly(1))
		l.gauge(r, "weir_items_age_seconds", "", ageOf(stopped))
	}
	c.run("status").wants(exitOK, "These counts are ", "behind the WAL")

	// The walsender goes on, and is behind the bulk until it has read it.
	resume()
	for l.unsent() > 1<<20 {
		seconds, err := leader.Metric(t.Context(), "weir_replication_lag_seconds", "")
		if err != nil || seconds == 0 && l.unsent() > 1<<20 {
			t.Fatalf("a lag of %v s behind the bulk: %v", seconds, err)
		}
	}
	l.current(leader, standby)

	// A dead relay's walsender keeps the slot, so its checkpoint stands still. The other relay counts for itself.
	resume = l.stopWalsender()
	l.deliver()
	must(leader.Kill())
	l.gauge(standby, "weir_items", `state="accepted"`, exactly(float64(l.items)))
	must(standby.Kill())
	resume()

	l.bulk(1_000_000)
	written := time.Now()
	next := l.start()
	must(next.AwaitStreaming(t.Context()))
	least := time.Since(written).Seconds()
	bytes, err := next.Metric(t.Context(), "weir_replication_lag_bytes", "")
	must(err)
	seconds, err := next.Metric(t.Context(), "weir_replication_lag_seconds", "")
	must(err)
	left := min(l.unsent(), l.number(`SELECT (pg_current_wal_flush_lsn() - confirmed_flush_lsn)::float8 FROM pg_replication_slots`))
	if left > 1<<20 && (bytes < 0.9*left || seconds < least/2) {
		t.Errorf("after a start, %v bytes and %v s; the server has %v bytes left, which are %v s old", bytes, seconds, left, least)
	}
	l.catchUp()
	l.current(next)
}
