package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// aged returns a site with a confirmed, an accepted and an uncertain item of 500 days ago, each with an attempt.
func aged(t *testing.T) *site {
	s := newSite(t, documentedGrants(t, repository+"/docs/operate/roles.md"), func(s *site) string { return s.db.Name() })
	s.env = append(s.env, "WEIR_REPLICATION_ENABLED=false")
	s.run("run", "--once", "--set", "home=production").wants(exitOK) // or items older than the database would make it a copy
	for _, state := range []machine.State{machine.Confirmed, machine.Accepted, machine.Uncertain} {
		stage(t, s.db, "old-"+string(state), state)
	}
	s.sql(`SET LOCAL session_replication_role = replica;
UPDATE weir.outbox SET inserted_at = inserted_at - interval '500 days';
UPDATE weir.deliveries SET accepted_at = accepted_at - interval '500 days', confirmed_at = confirmed_at - interval '500 days';
INSERT INTO weir.attempts (item_id, lease_token, at, number, may_have_arrived, outcome, exporter, relay)
SELECT id, 0, inserted_at, 1, true, 'lost', exporter, 'killed' FROM weir.outbox`)
	return s
}

func (s *site) exports(lines ...string) {
	s.t.Helper()
	pgtest.Eventually(s.t, 2*time.Minute, func() error {
		_, metrics := s.get("/metrics")
		for _, line := range lines {
			if !strings.Contains(metrics, "\n"+line+"\n") {
				return fmt.Errorf("no %s; the log:\n%s", line, s.said.String())
			}
		}
		return nil
	})
}

func TestRelayRemovesOldRows(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	s := aged(t)
	s.run("retention", "--json").wants(exitOK, `"due": 1`, `"unconfirmed": 1`)
	s.run("retention", "--list").wants(exitOK, "old-confirmed", "Would remove 1 item.")
	warns := func(text string) {
		t.Helper()
		if r := s.run("doctor", "--offline"); !strings.Contains(r.stdout, text) {
			t.Errorf("want %q in\n%s", text, r.stdout)
		}
	}
	warns("nothing removes the old items of lane stripe")

	s.sql(`REVOKE DELETE ON weir.outbox FROM ` + s.role)
	s.env = append(s.env, "WEIR_RETENTION_INTERVAL=200ms")
	s.start()
	b := readBuild()
	s.exports(`weir_retention_failing{table="items"} 1`, `weir_retention_removed_total{table="attempts"} 2`,
		fmt.Sprintf(`weir_build_info{goversion=%q,migrations="%d",revision=%q,version=%q} 1`, b.Go, b.Migrations, b.Revision, b.Version))
	pgtest.Eventually(t, time.Minute, func() bool { return strings.Contains(s.run("top").stdout, "old rows of items aren't removed") })
	s.sql(`GRANT DELETE ON weir.outbox TO ` + s.role)
	s.exports(`weir_retention_failing{table="items"} 0`, `weir_retention_removed_total{table="items"} 1`, `weir_retention_unconfirmed_items{exporter="stripe"} 1`)
	warns("lane stripe keeps at least 1 accepted item for more than 9600h")
	pgtest.Eventually(t, time.Minute, func() bool { return strings.Contains(s.run("top").stdout, "old items of lane stripe aren't removed") })
	s.run("show", "3").wants(exitOK, "Attempt 1 has no outcome", "by killed")
}

func TestRetentionOnlyAtHomeAndByTheRule(t *testing.T) {
	t.Parallel()
	s := aged(t)
	for _, step := range []struct {
		home, remove string
		code, left   int
	}{{"production", "never", exitOK, 3}, {"staging", "accepted", exitFailed, 3}, {"production", "accepted", exitOK, 1}} {
		s.run("run", "--once", "--set", "home="+step.home, "--set", "lanes.stripe.remove="+step.remove).wants(step.code)
		if got := strings.Count(s.run("list").stdout, "old-"); got != step.left {
			t.Errorf("%+v: %d items are left", step, got)
		}
	}
}

func TestUnsafeRetentionIsRefused(t *testing.T) {
	t.Parallel()
	c := newCLI(t, "WEIR_DATABASE_URL=postgres://u@h/d", "WEIR_STRIPE_KEY=sk_test_weir")
	c.run("config", "check", "--set", "lanes.stripe.keep=36d").wants(exitOK)
	c.run("config", "check", "--set", "lanes.stripe.keep=35d").wants(exitUsage, "is held until you decide")
	c.run("config", "check", "--set", "lanes.stripe.remove=accepted", "--set", "reconcile.enabled=true").wants(exitUsage, "use confirmed")
}
