package cli

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/migrations"
)

// alone gives the scene a server of its own, since roles belong to all databases of one.
func alone(s *scene) map[string]string {
	url := pgtest.Cluster(s.t, postgres.Options{}).URL("postgres")
	if err := migrations.Up(s.t.Context(), url); err != nil {
		s.t.Fatal(err)
	}
	s.shell = newShell(s.t, way(s.t, url)...)
	return nil
}

// mayRun has statements, and the only roles that may run them.
var mayRun = map[string]string{
	`SELECT tenant_key FROM weir.items`:                       "relay operator reader",
	`SELECT FROM weir.attempts`:                               "relay operator reader",
	`SELECT value FROM weir.usage`:                            "relay operator reader",
	`UPDATE weir.deliveries SET state = '' WHERE false`:       "relay operator",
	`DELETE FROM weir.outbox WHERE false`:                     "relay",
	`DELETE FROM weir.deliveries WHERE false`:                 "relay",
	`DELETE FROM weir.attempts WHERE false`:                   "relay",
	`DELETE FROM weir.inbox WHERE false`:                      "relay",
	`UPDATE weir.checkpoints SET counts = '{}' WHERE false`:   "relay",
	`UPDATE weir.windows SET total = 0 WHERE false`:           "relay",
	`UPDATE weir.customers SET customer = 'c' WHERE false`:    "relay operator",
	`INSERT INTO weir.usage (meter) SELECT '' WHERE false`:    "producer",
	`INSERT INTO weir.inbox (consumer) SELECT '' WHERE false`: "relay consumer",
	`INSERT INTO weir.outbox (mode) SELECT '' WHERE false`:    "producer relay operator",
	`INSERT INTO weir.outbox (inserted_at) VALUES (now())`:    "",
	`INSERT INTO weir.deliveries (id) VALUES (0)`:             "",
	`UPDATE weir.outbox SET payload = '{}'`:                   "",
	`UPDATE weir.attempts SET code = ''`:                      "",
	`UPDATE weir.operations SET actor = 'eve'`:                "",
	`DELETE FROM weir.operations`:                             "",
	`DELETE FROM weir.acts`:                                   "",
	`UPDATE weir.acts SET actor = 'eve'`:                      "",
	`DELETE FROM weir.attention`:                              "",
	`DELETE FROM weir.events WHERE false`:                     "relay",
	`DELETE FROM weir.rollups WHERE false`:                    "relay",
	`TRUNCATE weir.outbox, weir.deliveries`:                   "",
	`ALTER TABLE weir.deliveries DISABLE TRIGGER transition`:  "",
	`CREATE TABLE weir.mine ()`:                               "",
}

// Each role of weir migrate roles logs in, does its job, and is refused those of the others.
func TestRoles(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	b := newBilling(t, sandbox.Config{})
	jobs := []string{"producer", "relay", "operator", "reader", "consumer"}
	name := func(job string) string { return b.db.Name() + "_" + job }
	grant := []string{"migrate", "roles"}
	for _, job := range jobs {
		grant = append(grant, "--"+job, name(job))
	}
	b.run(grant...).wants(exitOK, "created")
	if again := b.run(grant...).wants(exitOK); strings.Contains(again.stdout, "created") {
		t.Errorf("the second time:\n%s", again.stdout)
	}
	if excess, err := migrations.Excess(t.Context(), b.db.Pool()); err != nil || len(excess) > 0 {
		t.Errorf("doctor would object to %+v, %v", excess, err)
	}
	as := map[string]*cli{}
	for _, job := range jobs {
		t.Cleanup(func() {
			if _, err := b.db.Pool().Exec(context.WithoutCancel(t.Context()), `DROP OWNED BY `+name(job)+`; DROP ROLE `+name(job)); err != nil {
				t.Error(err)
			}
		})
		b.db.Exec(t, `ALTER ROLE `+name(job)+` LOGIN PASSWORD 'secret'`)
		u, err := url.Parse(b.db.URL())
		must(err)
		u.User = url.UserPassword(name(job), "secret")
		as[job] = newCLI(t, override(slices.Clone(b.env), append(way(t, u.String()), "WEIR_REPLICATION_ENABLED=false", "WEIR_HTTP_LISTEN=off"))...)
		as[job].run(grant...).wants(exitFailed, "only the schema's owner")
		pool := pgtest.Open(t, u.String(), nil)
		for sql, who := range mayRun {
			_, err := pool.Exec(t.Context(), sql)
			pg, _ := errors.AsType[*pgconn.PgError](err)
			if may := strings.Contains(who, job); may && err != nil || !may && (pg == nil || pg.Code != "42501") {
				t.Errorf("%s may: %v; got %v for %s", job, may, err, sql)
			}
		}
	}

	as["producer"].stdin = fmt.Sprintf(`{"tenant_key": "t", "subject_ref": "r", "mode": "test", "mapping_version": "1", `+
		`"payload": {"customer": "cus_1", "meter": "tokens", "value": "3", "timestamp": %d}}`, b.hour.Unix())
	as["producer"].run("enqueue").wants(exitOK, "1 enqueued")
	operator := as["operator"]
	as["reader"].run("hold", "1").wants(exitFailed, "permission denied")
	operator.confirm("disputed", "hold", "1").wants(exitOK)
	operator.confirm("settled", "release", "1").wants(exitOK)
	if r := as["relay"].run("run", "--once", "--set", "lanes.stripe.history=all").wants(exitOK, "accepted=1"); strings.Contains(r.stderr, "permission denied") {
		t.Errorf("the relay lacks a privilege:\n%s", r.stderr)
	}
	pgtest.Eventually(t, time.Minute, func() bool { // once the grace is over
		operator.run("reconcile", "--apply")
		return strings.Contains(as["reader"].run("show", "1").stdout, "Confirmed by")
	})
	as["reader"].run("show", "1").wants(exitOK, "disputed", "was accepted")
	operator.confirm("never due", "abandon", arg(stage(t, b.db, "a", machine.Rejected))).wants(exitOK)
	operator.confirm("looked it up", "recover", arg(stage(t, b.db, "u", machine.Uncertain)), "--as", "accepted").wants(exitOK)
	operator.yes("replace", arg(stage(t, b.db, "q", machine.Quarantined)), "--payload", `{"value": "2"}`, "--reason", "a typo").wants(exitOK)
	b.accepted("cus_6", "1", true)
	b.deliver(b.foreign("cus_6", "2"))
	pgtest.Eventually(t, time.Minute, func() bool { return operator.run("reconcile", "--apply", "--customer", "cus_6").code == exitFindings })
	operator.yes("reconcile", "--customer", "cus_6", "--acknowledge", "--reason", "an importer").wants(exitOK)
	operator.yes("reconcile", "--undo", "1", "--reason", "it wasn't").wants(exitOK)
	operator.run("usage", "mode", "live").wants(exitOK)
	operator.run("usage", "end-levels", "m").wants(exitFailed, "meter m has no levels")
	operator.run("usage", "write-off", "--tenant", "t").wants(exitFailed, "no held usage matches")
	operator.run("usage", "correct", "--tenant", "t", "--meter", "m", "--at", "2026-03-01T00:00:00Z", "--to", "1").wants(exitFailed, "no window has a higher maximum")
	var here struct{ History string }
	operator.run("adopt", "--json").json(&here)
	operator.run("adopt", here.History, "--reason", "the original is gone").wants(exitOK)
	operator.yes("mend").wants(exitOK)
	for _, line := range []string{"status", "list", "queue", "operations", "retention", "usage status", "usage audit", "migrate status", "subscriptions"} {
		as["reader"].run(strings.Fields(line)...).wants(exitOK)
	}
}
