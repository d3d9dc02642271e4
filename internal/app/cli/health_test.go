package cli

import (
	"net/url"
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/delivery/audit"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// Whatever weir knows to be wrong shows in status, top and doctor alike, whichever part of weir has found it.
func TestAllCommandsShowTheSameProblems(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	c.env = append(c.env, "WEIR_HTTP_LISTEN=off")
	stage(t, db, "refused", machine.Rejected)
	db.Exec(t, `
SELECT weir.enqueue('t', 'r', 'test', '1', '{}', exporter => 'stirpe');
INSERT INTO weir.usage (tenant_key, meter, value) VALUES ('t', 'tokens', 1);
INSERT INTO weir.relays (owner, version, started_at, seen_at, lanes)
VALUES ('far', '1', to_timestamp(1), now() + interval '1 day', '{"stripe": {"type": "stripe", "sent_elsewhere": 3}, "eu": {"aside": "its url differs"}}');
INSERT INTO weir.reports VALUES (to_timestamp(1), '', now() + interval '1 day',
       '{"troubles": [{"step": "claim", "lane": "stripe", "error": "permission denied", "fix": "grant it"}],
         "problems": [{"kind": "retention", "level": "warn", "text": "old rows of items stay", "fix": "grant it"}]}');
INSERT INTO weir.reconcilers (exporter, owner, next_pass_at, reads) VALUES ('stripe', 'far', now(), 0);
INSERT INTO weir.awaiting (exporter, mode, meter, customer, hour, oldest, items) VALUES ('stripe', 'test', '', '', now(), now(), '{7,8}');
INSERT INTO weir.subscriptions (name, snapshot) VALUES ('orders', pg_current_snapshot());
INSERT INTO weir.drifts (exporter, mode, meter, customer, hour, formula, expected, found, side, why, candidates, next_check_at, found_at)
VALUES ('stripe', 'test', 'tokens', 'cus_1', '2026-01-01Z', 'sum', 5, 7, 'provider', '', '[]', now(), now() - interval '1 day');
INSERT INTO weir.invoice_lines (exporter, mode, customer, invoice, part, meter, period_start, period_end, status, result, facts, lacks)
VALUES ('stripe', 'test', 'cus_1', 'in_1', '', 'tokens', now(), now(), 'differs', '{}', '{}', 7)`)
	stage(t, db, "deleted", machine.Confirmed)
	db.Exec(t, `SET LOCAL session_replication_role = replica; DELETE FROM weir.outbox WHERE subject_ref = 'deleted'`)
	if _, err := audit.Items(t.Context(), db.Pool(), 0, false); err != nil {
		t.Fatal(err)
	}
	var findings []doctor.Finding
	c.run("doctor", "--offline", "--json").wants(exitFindings).json(&findings)
	status, top := c.run("status").wants(exitOK).stdout, c.run("top").wants(exitOK).stdout
	for text, level := range map[string]doctor.Level{
		"1 item is rejected":                       doctor.Fail,
		"which no relay runs":                      doctor.Fail,
		"raw usage that no relay":                  doctor.Fail,
		"items with the same identities":           doctor.Fail,
		"its url differs":                          doctor.Fail,
		"(step claim). Items wait":                 doctor.Fail,
		"1 hour of sent usage differs from Stripe": doctor.Fail,
		"1 invoice line differs":                   doctor.Fail,
		"1 item was deleted from the outbox":       doctor.Fail,
		"old rows of items stay":                   doctor.Warn,
		"cover 2 accepted items":                   doctor.Warn,
		"subscription orders: its view is gone":    doctor.Fail,
	} {
		var got doctor.Level
		for _, f := range findings {
			if strings.Contains(f.What, text) {
				got = f.Level
			}
		}
		if got != level || !strings.Contains(status, text) || !strings.Contains(top, text) {
			t.Errorf("%q: doctor has level %q, want %q; status:\n%s\ntop:\n%s", text, got, level, status, top)
		}
	}
	var s admin.Status
	c.run("status", "--json").wants(exitOK).json(&s)
	if len(s.Needs) != 12 || len(s.Unserved) != 1 || !strings.HasPrefix(s.Subtitle, "1 invoice line differs") {
		t.Errorf("status: got %+v", s)
	}
}

func TestRelaysWithoutGrantsAreNotCalledStopped(t *testing.T) {
	t.Parallel()
	owner, db := onDatabase(t)
	operator := operatorOf(t, owner, db)
	role := db.Name() + "_relay"
	db.Exec(t, `ALTER ROLE `+role+` LOGIN PASSWORD 'secret'; REVOKE ALL ON ALL TABLES IN SCHEMA weir FROM `+role)
	db.Exec(t, `INSERT INTO weir.relays (owner, version, started_at, seen_at, lanes)
		VALUES ('a', '1', now() - interval '2 hours', now() - interval '1 hour', '{}')`)
	needs := func(code string) {
		t.Helper()
		var status admin.Status
		operator.run("status", "--json").json(&status)
		if len(status.Needs) != 1 || status.Needs[0].Code != code {
			t.Errorf("want only %s, got %+v", code, status.Needs)
		}
	}
	needs("stopped.relays")

	address, err := url.Parse(db.URL())
	must(err)
	address.User = url.UserPassword(role, "secret")
	must(pgtest.Open(t, address.String(), nil).Ping(t.Context()))
	needs("trouble.privileges")

	db.Exec(t, `GRANT ALL ON weir.relays TO `+role)
	needs("stopped.relays")
}

// The headline of weir status and the exit code of weir doctor agree on whether a wait needs somebody now.
func TestStatusAndDoctorAgreeOnWaits(t *testing.T) {
	t.Parallel()
	b := newBilling(t, sandbox.Config{})
	b.env = append(b.env, "WEIR_HTTP_LISTEN=off")
	waits := func(age string) {
		b.db.Exec(t, `SET LOCAL session_replication_role = replica;
			UPDATE weir.outbox SET inserted_at = now() - interval '`+age+`'`)
	}
	says := func(headline string, exit int) {
		t.Helper()
		var status admin.Status
		b.run("status", "--json").json(&status)
		if !strings.HasSuffix(status.Title, headline) {
			t.Errorf("want %q, got %q with %+v", headline, status.Title, status.Needs)
		}
		b.run("doctor", "--offline").wants(exit)
	}
	b.db.Exec(t, `UPDATE weir.home SET since = now() - interval '30 minutes'`) // older items would be those of a copy
	b.enqueue("cus_1")
	waits("20 minutes")
	says("no relay runs. Nothing else needs you.", exitOK) // before the first start

	b.run("run", "--once").wants(exitOK)
	says("no relay runs. Nothing else needs you.", exitOK)
	b.enqueue("cus_2")
	waits("11 minutes")
	says("no relay runs. One thing needs you now.", exitFindings)

	pauseForMaintenance(b.cli, "stripe")
	b.db.Exec(t, `INSERT INTO weir.relays (owner, version, started_at, seen_at, lanes)
		VALUES ('far', '1', to_timestamp(1), now() + interval '1 day', '{"stripe": {"type": "stripe"}}')`)
	waits("6 minutes")
	says("has paused the lane. One thing needs you now.", exitFindings)
}

// The slot shows at once that an idle relay was killed, long before its next report is due.
func TestKilledRelayIsNotSaidToFlow(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	c.env = append(c.env, "WEIR_HTTP_LISTEN=off")
	db.Exec(t, `SELECT pg_create_logical_replication_slot(current_database(), 'pgoutput')`)
	db.Exec(t, `
INSERT INTO weir.relays (owner, version, started_at, seen_at, lanes)
VALUES ('far', '1', to_timestamp(1), now() + interval '1 day', '{"stripe": {"type": "stripe"}}');
INSERT INTO weir.reports VALUES (to_timestamp(1), 'far', now(), '{"stream": {"mode": "streaming"}}')`)
	c.run("status").wants(exitOK, "Usage doesn't flow: the relay may have died. One thing needs you now.", "NOBODY READS IT")
}
