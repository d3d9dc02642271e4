package cli

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// diagnose runs weir doctor and answers its findings by check, the worst of each.
func diagnose(c *cli, code int, args ...string) map[string]doctor.Finding {
	c.t.Helper()
	var found []doctor.Finding
	c.run(append([]string{"doctor", "--json"}, args...)...).wants(code).json(&found)
	rank := map[doctor.Level]int{doctor.OK: 0, doctor.Note: 1, doctor.Warn: 2, doctor.Fail: 3}
	worst := map[string]doctor.Finding{}
	for _, f := range found {
		if known, ok := worst[f.Check]; !ok || rank[f.Level] > rank[known.Level] {
			worst[f.Check] = f
		}
	}
	return worst
}

// expect checks a finding's level, that it says text, and that there is a fix where something is wrong.
func expect(t *testing.T, found map[string]doctor.Finding, check string, l doctor.Level, text string) {
	t.Helper()
	f, ok := found[check]
	if !ok || f.Level != l || !strings.Contains(f.What, text) {
		t.Errorf("%s: got %+v, want %s with %q", check, f, l, text)
	}
	if f.Level == doctor.Fail && f.Fix == "" {
		t.Errorf("%s: fails without saying what to do: %s", check, f.What)
	}
}

func TestDoctor(t *testing.T) {
	t.Parallel()
	c, _ := onDatabase(t)
	stripe := httptest.NewServer(sandbox.New(sandbox.Config{Meters: []sandbox.Meter{{EventName: "m"}}}).Handler())
	defer stripe.Close()
	c.env = append(c.env, "WEIR_STRIPE_URL="+stripe.URL, "WEIR_STRIPE_KEY=sk_test_weir")
	found := diagnose(c, exitOK)
	expect(t, found, "server", doctor.OK, "Postgres")
	expect(t, found, "clock", doctor.OK, "agree")
	expect(t, found, "schema", doctor.OK, fmt.Sprintf("version %d", migrations.Latest()))
	expect(t, found, "privileges", doctor.OK, "has all that weir needs")
	expect(t, found, "autovacuum", doctor.OK, "keeps up")
	expect(t, found, "wal_level", doctor.OK, "logical")
	expect(t, found, "publication", doctor.OK, "publishes weir.deliveries")
	expect(t, found, "slot", doctor.Note, "the relay creates it")
	expect(t, found, "replication", doctor.OK, "connects")
	expect(t, found, "lane stripe", doctor.OK, "test mode")
	c.run("doctor").wants(exitOK, "ok    server: Postgres")

	c.run("slot", "create").wants(exitOK)
	expect(t, diagnose(c, exitOK), "slot", doctor.Warn, "nobody reads") // an unread slot keeps WAL
	c.yes("slot", "drop").wants(exitOK)

	c.env = append(c.env, "WEIR_REPLICATION_ENABLED=false")
	expect(t, diagnose(c, exitOK), "replication", doctor.Note, "is off")
}

func TestDoctorFindsStripeTrouble(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, _ := onDatabase(t)
	expect(t, diagnose(c, exitFindings), "lane stripe", doctor.Fail, "no Stripe key")
	stripe := httptest.NewServer(sandbox.New(sandbox.Config{}).Handler())
	c.env = append(c.env, "WEIR_STRIPE_URL="+stripe.URL, "WEIR_STRIPE_KEY=sk_test_weir")
	expect(t, diagnose(c, exitFindings), "lane stripe", doctor.Fail, "no meters")
	c.env[len(c.env)-1] = "WEIR_STRIPE_KEY=sk_test_other"
	expect(t, diagnose(c, exitFindings), "lane stripe", doctor.Fail, "401")
	stripe.Close()
	expect(t, diagnose(c, exitFindings), "lane stripe", doctor.Fail, "the request to Stripe failed")
	diagnose(c, exitOK, "--offline")
}

func TestDoctorFindsDatabaseTrouble(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	t.Run("unreachable", func(t *testing.T) {
		c := newCLI(t, "WEIR_DATABASE_URL=postgres://127.0.0.1:1/d")
		expect(t, diagnose(c, exitFindings, "--offline"), "database", doctor.Fail, "connect to")
	})
	t.Run("no schema", func(t *testing.T) {
		c := newCLI(t, way(t, pgtest.New(t).URL())...)
		found := diagnose(c, exitFindings, "--offline")
		expect(t, found, "schema", doctor.Fail, "doesn't exist")
		expect(t, found, "publication", doctor.Fail, "doesn't publish")
	})
	t.Run("publication", func(t *testing.T) {
		c, db := onDatabase(t)
		db.Exec(t, `ALTER PUBLICATION weir SET TABLE weir.deliveries (id, exporter, state)`)
		expect(t, diagnose(c, exitFindings, "--offline"), "publication", doctor.Fail, "doesn't publish")
	})
	t.Run("autovacuum", func(t *testing.T) {
		c, db := onDatabase(t)
		db.Exec(t, `ALTER TABLE weir.deliveries SET (autovacuum_enabled = off)`)
		expect(t, diagnose(c, exitOK, "--offline"), "autovacuum", doctor.Warn, "is off for weir.deliveries")
	})
	t.Run("synchronous_commit", func(t *testing.T) {
		c, db := onDatabase(t)
		db.Exec(t, `ALTER DATABASE `+db.Name()+` SET synchronous_commit = off`)
		expect(t, diagnose(c, exitOK, "--offline"), "synchronous_commit", doctor.Warn, "is off")
	})
	t.Run("two databases", func(t *testing.T) {
		c, db := onDatabase(t)
		other, err := url.Parse(db.URL())
		if err != nil {
			t.Fatal(err)
		}
		other.Path = "/postgres"
		c.env = append(c.env, "WEIR_DATABASE_REPLICATION_URL="+other.String())
		expect(t, diagnose(c, exitFindings, "--offline"), "replication", doctor.Fail, "database.replication_url leads to postgres")
	})
}

// What the catalog says of a role isn't asked: the probe connects as the relay would.
func TestDoctorProbesTheRole(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	role := db.Name() + "_r"
	db.Exec(t, `CREATE ROLE `+role+` LOGIN PASSWORD 'secret'`)
	t.Cleanup(func() {
		_, err := db.Pool().Exec(context.WithoutCancel(t.Context()), `DROP OWNED BY `+role+`; DROP ROLE `+role)
		if err != nil {
			t.Error(err)
		}
	})
	u, err := url.Parse(db.URL())
	if err != nil {
		t.Fatal(err)
	}
	u.User = url.UserPassword(role, "secret")
	c.env = override(c.env, way(t, u.String()))
	relay := &cli{t: t, env: append([]string{"WEIR_STRIPE_KEY=sk_test_weir", "WEIR_HTTP_LISTEN=off"}, c.env...)}
	relay.run("run").wants(exitFailed, "permission denied for schema weir", "weir doctor lists as missing")
	found := diagnose(c, exitFindings, "--offline")
	expect(t, found, "privileges", doctor.Fail, "may not use the schema")
	expect(t, found, "replication", doctor.Fail, "can't connect for replication")
	db.Exec(t, `GRANT USAGE ON SCHEMA weir TO `+role)
	relay.run("run").wants(exitFailed, "may not update weir.deliveries", "run weir doctor")
	db.Exec(t, `GRANT SELECT, UPDATE ON weir.deliveries TO `+role)
	found = diagnose(c, exitFindings, "--offline")
	expect(t, found, "privileges", doctor.Fail, "weir.outbox SELECT")
	expect(t, found, "privileges", doctor.Fail, "weir.outbox DELETE")
	if strings.Contains(found["privileges"].What, "weir.deliveries UPDATE") {
		t.Errorf("got %s", found["privileges"].What)
	}
	expect(t, diagnose(c, exitFindings, append(ingesting, "--offline")...), "privileges", doctor.Fail, "EXECUTE ON FUNCTION weir.record_events")
}

// ingesting are the flags of a relay that takes usage over HTTP.
var ingesting = []string{"--set", "usage.ingest.listen=127.0.0.1:1", "--set", "usage.ingest.token=" + strings.Repeat("0", 32)}

// The privileges that docs/operate/roles.md names are enough for the relay, and doctor says so.
func TestDoctorTakesTheDocumentedRoles(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	grants := documentedGrants(t, repository+"/docs/operate/roles.md")
	role := db.Name() + "_relay"
	db.Exec(t, `CREATE ROLE `+role+` LOGIN REPLICATION PASSWORD 'secret'`)
	t.Cleanup(func() {
		_, err := db.Pool().Exec(context.WithoutCancel(t.Context()), `DROP OWNED BY `+role+`; DROP ROLE `+role)
		if err != nil {
			t.Error(err)
		}
	})
	for _, grant := range grants {
		db.Exec(t, strings.Replace(grant, " TO weir_relay;", " TO "+role, 1))
	}
	u, err := url.Parse(db.URL())
	if err != nil {
		t.Fatal(err)
	}
	u.User = url.UserPassword(role, "secret")
	c.env = override(c.env, way(t, u.String()))
	found := diagnose(c, exitOK, append(ingesting, "--offline", "--set", "reconcile.enabled=true")...)
	expect(t, found, "schema", doctor.OK, "is at version")
	expect(t, found, "privileges", doctor.Note, "weir enqueue needs weir.outbox INSERT")
	if what := found["privileges"].What; strings.Contains(what, "weir gc") {
		t.Errorf("privileges: %s", what)
	}
}

// Stripe's clock decides in which hour usage is billed: the database's is held against it.
func TestDoctorComparesStripesClock(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, _ := onDatabase(t)
	var behind atomic.Int64
	behind.Store(int64(2 * time.Hour))
	real := sandbox.New(sandbox.Config{Meters: []sandbox.Meter{{EventName: "m"}}}).Handler()
	stripe := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Date", time.Now().Add(-time.Duration(behind.Load())).UTC().Format(http.TimeFormat))
		real.ServeHTTP(w, r)
	}))
	defer stripe.Close()
	c.env = append(c.env, "WEIR_STRIPE_URL="+stripe.URL, "WEIR_STRIPE_KEY=sk_test_weir")
	expect(t, diagnose(c, exitFindings), "clock", doctor.Fail, "ahead of the provider's")

	behind.Store(int64(time.Minute))
	configure(t, c, "usage: {meters: {m: {}}}")
	c.run("doctor").wants(exitOK)
	configure(t, c, "usage: {meters: {m: {aggregate: max, repeat: false}}}")
	c.run("doctor").wants(exitFindings, "max and unique meters may be billed twice")
}
