package cli

import (
	"context"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// In a restored copy, an item that was never attempted here may be billed: every action says so, before and after the
// adoption.
func TestActionsKnowOfOtherCopies(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	b := newBilling(t, sandbox.Config{})
	b.env = append(b.env, "WEIR_REPLICATION_ENABLED=false", "WEIR_HTTP_LISTEN=off")
	held := func(value string) string {
		item := b.claim("cus_1", value)
		if _, err := b.store.Quarantine(t.Context(), []machine.Hold{{Ref: item.Ref(), Code: "meter_unknown", First: true}}); err != nil {
			t.Fatal(err)
		}
		if value == "100" { // the original requeues and sends it after the backup
			b.deliver(item)
		}
		return arg(item.ID)
	}
	id := held("100")
	b.db.Exec(t, `UPDATE weir.home SET history = regexp_replace(history, '[0-9]+$', '1'), seen_at = clock_timestamp()`)
	warns := func() {
		t.Helper()
		replace := []string{"replace", id, "--payload", `{"value": "90"}`}
		b.run(replace...).wants(exitOK, "may have arrived from another copy of this database", "--may-bill-twice")
		b.yes(append(replace, "--reason", "10 too many")...).wants(exitUsage, "1 item may be billed twice, so nothing was done")
		if r := b.run("abandon", id).wants(exitOK, "Is it billed already?"); strings.Contains(r.stdout, "never billed") {
			t.Errorf("abandon says:\n%s", r.stdout)
		}
		b.run("requeue", id).wants(exitOK, "An earlier attempt may have arrived for 1 item")
		b.run("show", id).wants(exitOK, "may be billed already")
	}
	warns()
	var here struct{ History string }
	b.run("adopt", "--json").json(&here)
	b.run("adopt", here.History, "--reason", "the original is gone").wants(exitOK)
	warns()
	b.confirm("the meter exists", "requeue", id).wants(exitOK)
	b.run("run", "--once").wants(exitOK)
	bills(t, b.sandbox, "tokens 100")

	// What was enqueued since is known here, unless its usage lies in the gap: a producer may have reported it again.
	b.run("abandon", held("1")).wants(exitOK, "Is it billed already?")
	b.hour = b.hour.AddDate(0, 0, 1)
	b.run("abandon", held("2")).wants(exitOK, "never billed")
}

// A person's word is compared with Stripe's sum, and an item that is rejected on it may still be billed.
func TestRecoverOnWordShowsTheSum(t *testing.T) {
	t.Parallel()
	b := newBilling(t, sandbox.Config{})
	has, lacks := arg(b.uncertain("cus_1", "100", true)), arg(b.uncertain("cus_2", "40", false))
	const contradicts = "Its sums contradict you for 1 item"
	b.run("recover", has, "--as", "rejected").wants(exitOK, contradicts, "the provider has 100", "so it is billed")
	b.run("recover", has, "--as", "pending").wants(exitOK, contradicts, "the provider has 100")
	b.run("recover", lacks, "--as", "accepted").wants(exitOK, contradicts, "the provider has 0", "it stays unbilled")
	b.run("recover", has, "--as", "accepted").wants(exitOK, "Its sums show the same")
	b.run("recover", lacks, "--as", "rejected").wants(exitOK, "Its sums show the same")

	b.sandbox.Down(true)
	b.run("recover", has, "--as", "rejected").wants(exitOK, "Unknown for 1 item: a request to Stripe failed")
	b.confirm("I looked", "recover", has, "--as", "rejected").wants(exitOK)
	b.run("show", has).wants(exitOK, "may be billed already")
	if r := b.run("abandon", has).wants(exitOK, "Is it billed already?"); strings.Contains(r.stdout, "never billed") {
		t.Errorf("abandon says:\n%s", r.stdout)
	}
	b.confirm("closed", "abandon", has).wants(exitOK)
	b.run("show", has).wants(exitOK, "may be billed already")
	bills(t, b.sandbox, "tokens 100")
}

// An operator can replace the item of a window, and the audit counts the window once.
func TestOperatorReplacesAWindowsItem(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	m := newMetered(t, sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}}, "calls: {grace: 1ms}")
	role := m.db.Name() + "_operator"
	m.run("migrate", "roles", "--producer", "", "--relay", "", "--reader", "", "--consumer", "", "--operator", role).wants(exitOK)
	t.Cleanup(func() {
		if _, err := m.db.Pool().Exec(context.WithoutCancel(t.Context()), `DROP OWNED BY `+role+`; DROP ROLE `+role); err != nil {
			t.Error(err)
		}
	})
	m.db.Exec(t, `ALTER ROLE `+role+` LOGIN PASSWORD 'secret'`)
	u, err := url.Parse(m.db.URL())
	must(err)
	u.User = url.UserPassword(role, "secret")
	operator := newCLI(t, override(slices.Clone(m.env), way(t, u.String()))...)

	m.rows("calls", 100)
	m.start()
	m.settled("1 quarantined meter_unknown")
	operator.yes("replace", "1", "--payload", `{"meter": "tokens"}`, "--reason", "its name at Stripe").wants(exitOK, "replaced 1 item")
	m.settled("1 accepted")
	bills(t, m.stripe, "tokens 100")
	var audits []report.Audit
	operator.run("usage", "audit", "--json").wants(exitOK).json(&audits)
	if len(audits) != 1 || audits[0].Items != 1 || audits[0].ItemsValue != "100" || audits[0].AcceptedValue != "100" {
		t.Errorf("got %+v", audits)
	}
}

func TestReasonMakesNoReplacement(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	m := newMetered(t, sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}}, "calls: {grace: 1ms}")
	m.rows("calls", 100)
	m.start()
	m.settled("1 quarantined meter_unknown")
	m.confirm("replaced: the plan is flat now", "abandon", "1").wants(exitOK)
	m.run("show", "1").wants(exitOK, "To send it after all")
	var audits []report.Audit
	m.run("usage", "audit", "--json").json(&audits)
	if len(audits) != 1 || audits[0].Items != 1 || audits[0].ItemsValue != "100" {
		t.Errorf("got %+v", audits)
	}
}
