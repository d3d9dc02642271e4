package daemon

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// An outage is two lines of the log, however many parts fail. No other line is lost, and a quiet relay pings nothing.
func TestOutageIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		var down atomic.Bool
		var pings atomic.Int32
		ping := func(context.Context) error {
			pings.Add(1)
			if down.Load() {
				return io.EOF
			}
			return nil
		}
		w := newOutageWatch(slog.New(slog.NewTextHandler(&out, nil)), ping, func() bool { return false })
		go w.run(t.Context())
		log := w.logger().With("lane", "stripe")
		aMinuteLater := func(lines int, recovered bool) {
			t.Helper()
			<-time.After(time.Minute)
			synctest.Wait()
			if w.recovered() != recovered || strings.Count(out.String(), "\n") != lines {
				t.Fatalf("want %d lines, and recovered to be %t:\n%s", lines, recovered, &out)
			}
		}
		aMinuteLater(0, true)
		if n := pings.Load(); n > 0 {
			t.Errorf("%d pings without a failure", n)
		}
		log.Warn("one connection was cut", "error", io.EOF)
		aMinuteLater(1, true)

		down.Store(true)
		for range 40 {
			log.Error("a part fails", "error", &pgconn.PgError{Code: "57P01"})
		}
		aMinuteLater(2, false)
		log.Error("another part fails", "error", io.EOF)
		log.Error("a statement was refused", "error", &pgconn.PgError{Code: "42501"})
		aMinuteLater(3, false)

		down.Store(false)
		log.Info("a part works again", "after", 2*time.Minute)
		aMinuteLater(4, true)
		log.Info("an older failure ends", "after", time.Hour)
		aMinuteLater(5, true)
	})
}

// The log has the cause that lasts, and not only the one with which the outage began.
func TestLogFollowsTheCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		stopping := &pgconn.PgError{Code: "57P03", Message: "the database system is shutting down"}
		recovering := &pgconn.PgError{Code: "57P03", Message: "the database system is in recovery mode"}
		failures := []error{stopping, io.EOF, recovering}
		ping := func(context.Context) error {
			err := failures[0]
			if len(failures) > 1 {
				failures = failures[1:]
			}
			return err
		}
		w := newOutageWatch(slog.New(slog.NewTextHandler(&out, nil)), ping, func() bool { return true })
		go w.run(t.Context())
		<-time.After(time.Minute)
		synctest.Wait()
		lines := strings.Split(strings.TrimSpace(out.String()), "\n")
		if len(lines) != 2 || !strings.Contains(lines[1], recovering.Message) {
			t.Errorf("the log:\n%s", &out)
		}
	})
}

// PgBouncer passes the server's refusal on only until its first login has worked.
func TestConnectionLimitBehindPgBouncer(t *testing.T) {
	pgtest.Long(t)
	db := pgtest.New(t)
	role := "limited_" + db.Name()
	db.Exec(t, `CREATE ROLE `+role+` LOGIN PASSWORD 'secret'`)
	defer db.Exec(t, `DROP ROLE `+role)
	u, err := url.Parse(db.URL())
	if err != nil {
		t.Fatal(err)
	}
	u.User = url.UserPassword(role, "secret")
	pooled := pgtest.Pooler(t, u.String(), "transaction")
	pool := pgtest.Open(t, pooled, nil)
	if err := pool.Ping(t.Context()); err != nil {
		t.Fatal(err)
	}
	db.Exec(t, `ALTER ROLE `+role+` CONNECTION LIMIT 0`)
	db.Exec(t, `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = $1`, role)
	pgtest.Eventually(t, time.Minute, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		pool.Rest()
		failure := pool.Ping(ctx)
		if pgerr.State(failure) != "08P01" {
			return fmt.Errorf("the pooler's error is lost: %v", failure)
		}
		told := askBehindPooler(t.Context(), failure, pooled, db.URL())
		if refusalCause(told) != "connection_limit" || !strings.Contains(pgerr.Text(told), "too many connections") {
			return fmt.Errorf("the cause is lost: %w", told)
		}
		return nil
	})
}

func TestRefusedLoginIsNamed(t *testing.T) {
	direct := pgtest.Migrated(t).URL()
	const barred = "postgres://pg_monitor@127.0.0.1:1/app" // every server has this role, without LOGIN
	for _, c := range []struct {
		failure   error
		url, want string
	}{
		{failure: &pgconn.PgError{Code: "28P01"}, url: direct, want: "login"},
		{failure: &pgconn.PgError{Code: "53300"}, url: direct, want: "connection_limit"},
		{failure: &pgconn.PgError{Code: "57P03"}, url: direct},
		{failure: io.EOF, url: barred, want: "login"},
		{failure: io.EOF, url: "postgres://only_the_poolers@127.0.0.1:1/app"},
		{url: barred},
	} {
		if got := refusalCause(askBehindPooler(t.Context(), c.failure, c.url, direct)); got != c.want {
			t.Errorf("%v at %s: got %q, want %q", c.failure, c.url, got, c.want)
		}
	}
}
