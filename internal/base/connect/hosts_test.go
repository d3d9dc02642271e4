package connect_test

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
)

// beside puts more hosts before the one of a connection string.
func beside(t *testing.T, rawURL string, hosts ...string) string {
	t.Helper()
	u, err := url.Parse(rawURL)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Replace(rawURL, u.Host, strings.Join(append(hosts, u.Host), ","), 1)
}

func host(t *testing.T, rawURL string) string {
	t.Helper()
	u, err := url.Parse(rawURL)
	if err != nil {
		t.Fatal(err)
	}
	return u.Host
}

// Of several hosts the primary is taken, wherever it stands, past one that accepts and says nothing;
// and after a failover the new one.
func TestPrimaryOfSeveralHosts(t *testing.T) {
	pgtest.LongCore(t)
	primary := pgtest.Cluster(t, postgres.Options{})
	standby, err := primary.Standby(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = standby.Stop() })
	silent, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts; nobody answers
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	hosts := beside(t, primary.URL("postgres"), silent.Addr().String(), host(t, standby.URL("postgres"))) + "&connect_timeout=1&load_balance_hosts=random"
	for _, attrs := range []string{"", "&target_session_attrs=any", "&target_session_attrs=read-write", "&target_session_attrs=primary"} {
		pool := open(t, hosts+attrs, 2, nil)
		var port int
		if err := pool.QueryRow(t.Context(), `SELECT inet_server_port()`).Scan(&port); err != nil || port != primary.Port() {
			t.Errorf("%s: reached port %d, want the primary's, %d: %v", attrs, port, primary.Port(), err)
		}
	}
	pool := open(t, hosts, 2, nil)
	if _, err := pool.Exec(t.Context(), `CREATE TABLE public.t ()`); err != nil {
		t.Fatal(err)
	}
	if err := primary.Crash(); err != nil {
		t.Fatal(err)
	}
	if err := open(t, hosts, 2, nil).Ping(t.Context()); !errors.Is(err, connect.ErrStandby) {
		t.Errorf("without a primary: %v", err)
	}
	if err := standby.Promote(t.Context()); err != nil {
		t.Fatal(err)
	}
	pgtest.Eventually(t, 30*time.Second, func() error {
		_, err := pool.Exec(t.Context(), `CREATE TABLE IF NOT EXISTS public.after ()`)
		return err
	})
}

// Some servers are demoted without an end to their sessions. The first write that is refused ends all of the
// pool's, so that the next looks for the primary again.
func TestDemotedWriter(t *testing.T) {
	db := pgtest.New(t)
	pool := open(t, db.URL(), 2, nil)
	pid := func() (pid int) {
		if err := pool.QueryRow(t.Context(), `SELECT pg_backend_pid()`).Scan(&pid); err != nil {
			t.Fatal(err)
		}
		return pid
	}
	before := pid()
	if _, err := pool.Exec(t.Context(), `DO $$ BEGIN RAISE EXCEPTION USING ERRCODE = '25006'; END $$`); err == nil {
		t.Fatal("want an error")
	}
	if pid() == before {
		t.Error("the session is still in use")
	}
}

// What other programs understand in a connection string is taken for what it means here, or refused by name.
func TestConnectionStrings(t *testing.T) {
	db := pgtest.New(t)
	for _, fine := range []string{"keepalives=1&keepalives_idle=30", "tcp_user_timeout=1", "gssencmode=disable", "pgbouncer=true", "pool_max_conns=3",
		"default_query_exec_mode=exec", "statement_cache_capacity=10", "fallback_application_name=x", "work_mem=8MB", "options=-c%20geqo%3Doff"} {
		if err := open(t, db.URL()+"&"+fine, 1, nil).Ping(t.Context()); err != nil {
			t.Errorf("%s: %v", fine, err)
		}
		conn, err := connect.Direct(t.Context(), db.URL()+"&"+fine, nil, nil)
		if err != nil {
			t.Errorf("%s directly: %v", fine, err)
			continue
		}
		conn.Close(t.Context()) //nolint:errcheck // it was only a test
	}
	for _, wrong := range []string{"target_session_attrs=standby", "target_session_attrs=prefer-standby", "sslcrl=file"} {
		name, _, _ := strings.Cut(wrong, "=")
		if _, err := connect.Open(t.Context(), db.URL()+"&"+wrong, 1, nil); err == nil || !strings.Contains(fmt.Sprint(err), name) {
			t.Errorf("%s: %v", wrong, err)
		}
	}
	if err := open(t, db.URL()+"&no_such_thing=1", 1, nil).Ping(t.Context()); err == nil || !strings.Contains(err.Error(), "no_such_thing") {
		t.Errorf("an unknown parameter: %v", err)
	}
}
