package pass_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/count/counttest"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// What was committed before the call is in the outbox when it returns, whatever others do meanwhile.
func TestFlush(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('api', 'sum', 'test', '1 day')`)
	c := &count.Counter{DB: pgtest.Open(t, db.URL(), machine.SessionParameters()), Items: 2, Interval: time.Millisecond}
	c.SetSpan(3)
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); c.Run(ctx) }()
	defer func() { stop(); <-done }()

	var tenants sync.WaitGroup
	for n := range 4 {
		tenants.Go(func() {
			tenant := fmt.Sprint("t", n)
			for i := 1; i <= 15; i++ {
				if _, err := db.Pool().Exec(ctx, `INSERT INTO weir.usage (tenant_key, meter, at) SELECT $1, 'api', now() - n * interval '1 hour' FROM generate_series(1, 3) n`, tenant); err != nil {
					t.Error(err)
					return
				}
				if _, err := db.Pool().Exec(ctx, `CALL weir.flush_usage('`+tenant+`')`); err != nil {
					t.Error(err)
					return
				}
				var emitted int
				if err := db.Pool().QueryRow(ctx, `SELECT sum((payload ->> 'value')::numeric) FROM weir.outbox WHERE tenant_key = $1`, tenant).Scan(&emitted); err != nil || emitted != 3*i {
					t.Errorf("%s: want %d emitted, got %d, %v", tenant, 3*i, emitted, err)
					return
				}
			}
		})
	}
	tenants.Wait()
	if n := counttest.Text(t, db.Pool(), `SELECT count(*)::text FROM weir.flushes WHERE done_at IS NULL`); n != "0" {
		t.Errorf("%s requests are open", n)
	}

	counttest.Insert(t, db, "t9 unknown 1 2026-03-10T12:10:00Z")
	_, err := db.Pool().Exec(ctx, `CALL weir.flush_usage('t9')`)
	var pg *pgconn.PgError
	if !errors.As(err, &pg) || pg.Code != "WE003" {
		t.Errorf("want it to say that usage is held, got %v", err)
	}
}

// A flush of a tenant that weir doesn't know has flushed nothing, and says so.
func TestFlushWarnsOfAnUnknownTenant(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('api', 'sum', 'test', '1 day')`)
	db.Exec(t, `INSERT INTO weir.customers (tenant_key, exporter, customer) VALUES ('idle', 'stripe', 'cus_1')`)
	db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value) VALUES ('acme', 'api', 40)`)
	c := &count.Counter{DB: pgtest.Open(t, db.URL(), machine.SessionParameters()), Interval: time.Millisecond}
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { c.Run(ctx) })
	defer running.Wait()
	defer stop()

	config, err := pgconn.ParseConfig(db.URL())
	if err != nil {
		t.Fatal(err)
	}
	var said []*pgconn.Notice
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { said = append(said, n) }
	conn, err := pgconn.ConnectConfig(ctx, config)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(ctx)
	for _, tenant := range []string{"acme", "idle", "ACME"} {
		if err := conn.Exec(ctx, `CALL weir.flush_usage('`+tenant+`')`).Close(); err != nil {
			t.Fatal(err)
		}
	}
	if len(said) != 1 || said[0].SeverityUnlocalized != "WARNING" || !strings.Contains(said[0].Message, `"ACME"`) {
		t.Errorf("want one warning, about ACME, got %d: %+v", len(said), said)
	}
}

// Without a relay it gives up, and says so.
func TestFlushWithoutRelay(t *testing.T) {
	db := pgtest.Migrated(t)
	_, err := db.Pool().Exec(t.Context(), `CALL weir.flush_usage('t', '50 ms')`)
	var pg *pgconn.PgError
	if !errors.As(err, &pg) || pg.Code != "57014" || pg.Hint == "" {
		t.Errorf("got %v", err)
	}
}

// A flush that runs out of time says what it has waited for.
func TestFlushSaysWhy(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, counttest.API)
	counttest.Insert(t, db, "t api 1 2026-03-10T12:10:00Z")
	var patience time.Duration
	says := func(why string) bool {
		patience += 200 * time.Millisecond // on a busy machine, a pass takes longer
		_, err := pass.Flush(t.Context(), db.Pool(), "t", patience)
		return errors.Is(err, pass.ErrUncounted) && strings.Contains(err.Error(), why)
	}
	if !says("no relay has counted the rows of usage") {
		t.Error("it doesn't miss a relay")
	}
	c := &count.Counter{DB: pgtest.Open(t, db.URL(), machine.SessionParameters()), Modes: map[string]string{"stripe": "live"}, Interval: 10 * time.Millisecond}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); c.Run(ctx) }()
	defer func() { stop(); <-done }()
	pgtest.Eventually(t, time.Minute, func() bool { return says("the usage of api (test mode)") })
}
