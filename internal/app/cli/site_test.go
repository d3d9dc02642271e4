package cli

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// site is a database with a relay of its own, whose role has what docs/operate/roles.md grants.
type site struct {
	*cli
	db     *pgtest.DB
	own    string // the way to a server of its own, if it has one
	role   string
	listen string
	said   output
	relay  *exec.Cmd
	ended  chan struct{}
}

func newSite(t *testing.T, grants []string, slot func(*site) string) *site {
	t.Helper()
	s := &site{db: pgtest.Migrated(t), ended: make(chan struct{})}
	s.role = s.db.Name()[max(0, len(s.db.Name())-40):] + "_relay"
	s.db.Exec(t, `CREATE ROLE `+s.role+` LOGIN REPLICATION PASSWORD 'secret'`)
	t.Cleanup(func() {
		_, err := s.db.Pool().Exec(context.WithoutCancel(t.Context()), `SET default_transaction_read_only = off; DROP OWNED BY `+s.role+`; DROP ROLE `+s.role)
		if err != nil {
			t.Error(err)
		}
	})
	for _, grant := range grants {
		s.db.Exec(t, strings.Replace(grant, " TO weir_relay;", " TO "+s.role, 1))
	}
	u, err := url.Parse(s.db.URL())
	if err != nil {
		t.Fatal(err)
	}
	u.User = url.UserPassword(s.role, "secret")
	s.cli = &cli{t: t, env: append(way(t, u.String()), "WEIR_REPLICATION_SLOT="+slot(s), "WEIR_HTTP_LISTEN=127.0.0.1:0",
		"WEIR_REPLICATION_STATUS_INTERVAL=1s", "WEIR_CONFIG="+saved(t.TempDir(), "weir.yaml", "lanes: {stripe: {type: null}}\n"))}
	return s
}

func (s *site) start() {
	s.t.Helper()
	s.relay = exec.Command(os.Args[0], "run")
	s.relay.Env, s.relay.Stdout, s.relay.Stderr = s.env, io.Discard, &s.said
	if err := s.relay.Start(); err != nil {
		s.t.Fatal(err)
	}
	go func() { s.relay.Wait(); close(s.ended) }() //nolint:errcheck // its output tells
	s.t.Cleanup(func() {
		s.relay.Process.Signal(syscall.SIGKILL) //nolint:errcheck // it may have ended
		<-s.ended
	})
	pgtest.Eventually(s.t, time.Minute, func() error {
		found := regexp.MustCompile(`msg=listening address=(\S+)`).FindStringSubmatch(s.said.String())
		if found == nil {
			return fmt.Errorf("it doesn't listen: %s", s.said.String())
		}
		s.listen = found[1]
		return nil
	})
	s.env = append(s.env, "WEIR_HTTP_LISTEN="+s.listen) // for the commands that ask it
}

func (s *site) get(path string) (code int, body string) {
	response, err := http.Get("http://" + s.listen + path)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return response.StatusCode, string(text)
}

// positive reports whether the series is there and above zero.
func positive(metrics, series string) bool {
	value := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(series) + ` ([0-9.e+]+)$`).FindStringSubmatch(metrics)
	return value != nil && value[1] != "0"
}

// documentedGrants are the privileges of a relay's role, from the file that the page about roles links to.
func documentedGrants(t *testing.T, page string) []string {
	t.Helper()
	const link = "../../migrations/grants.txt"
	if text, err := os.ReadFile(page); err != nil || !strings.Contains(string(text), "("+link+")") {
		t.Fatalf("%s doesn't link to %s (%v)", page, link, err)
	}
	file := filepath.Join(filepath.Dir(page), link)
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	grants := regexp.MustCompile(`(?m)^GRANT .* TO weir_relay;`).FindAllString(string(text), -1)
	if len(grants) < 8 {
		t.Fatalf("found few grants in %s: %q", file, grants)
	}
	return grants
}

// standby makes a server and a standby of it, and answers the way to that.
func standby(t *testing.T) string {
	t.Helper()
	primary := pgtest.Installed(t, nil)
	copied, err := primary.Standby(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { copied.Stop() }) //nolint:errcheck // it is thrown away
	return copied.URL("postgres")
}

func (s *site) enqueue(ref string) {
	s.t.Helper()
	s.sql(`INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) VALUES ('t', '` + ref + `', 'test', '1', '{}')`)
}

// sql runs statements as the owner, in one session, which a read-only default doesn't hinder.
func (s *site) sql(statements ...string) {
	s.t.Helper()
	conn, err := s.db.Pool().Acquire(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	defer conn.Release()
	for _, sql := range append([]string{`SET default_transaction_read_only = off`}, statements...) {
		if strings.HasSuffix(sql, "ALLOW_CONNECTIONS false") { // nobody can say so of the database that he is in
			s.elsewhere(sql)
			continue
		}
		if _, err := conn.Exec(s.t.Context(), sql); err != nil {
			s.t.Fatalf("%s: %v", sql, err)
		}
	}
}

func (s *site) elsewhere(sql string) {
	s.t.Helper()
	u, err := url.Parse(s.db.URL())
	if err != nil {
		s.t.Fatal(err)
	}
	u.Path = "/postgres"
	conn, err := pgx.Connect(s.t.Context(), u.String())
	if err != nil {
		s.t.Fatal(err)
	}
	defer conn.Close(s.t.Context())
	if _, err := conn.Exec(s.t.Context(), sql); err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) harm(statements []string) {
	s.t.Helper()
	switch statements[0] {
	case "SLOT", "STANDBY":
	case "HALTED":
		s.sql(statements[1:]...)
	case "UNACKNOWLEDGED":
		conn, err := pgx.Connect(s.t.Context(), s.own)
		if err != nil {
			s.t.Fatal(err)
		}
		defer conn.Close(s.t.Context())
		for _, sql := range []string{`SET synchronous_commit = local`, `ALTER SYSTEM SET synchronous_standby_names = 'nobody'`, `SELECT pg_reload_conf()`,
			`INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) VALUES ('t', 'late', 'test', '1', '{}')`} {
			if _, err := conn.Exec(s.t.Context(), sql); err != nil {
				s.t.Fatal(err)
			}
		}
	case "LOCKED":
		tx, err := s.db.Pool().Begin(s.t.Context())
		if err != nil {
			s.t.Fatal(err)
		}
		if _, err := tx.Exec(s.t.Context(), `LOCK TABLE weir.deliveries IN EXCLUSIVE MODE`); err != nil {
			s.t.Fatal(err)
		}
		s.t.Cleanup(func() { tx.Rollback(context.WithoutCancel(s.t.Context())) }) //nolint:errcheck // it only held the lock
	default:
		for _, sql := range statements {
			s.sql(strings.NewReplacer("ROLE ROLE", "ROLE "+s.role, "FROM ROLE", "FROM "+s.role, "'ROLE'", "'"+s.role+"'", "DATABASE DB", "DATABASE "+s.db.Name(), "'DB'", "'"+s.db.Name()+"'").Replace(sql))
		}
	}
}
