package cli

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

func TestYesWithoutAToken(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	b := newBilling(t, sandbox.Config{})
	yes := func(args ...string) *result { return b.run(append(args, "--yes", "--reason", "the cause is fixed")...) }
	held, restored := stage(t, b.db, "held", machine.Quarantined), stage(t, b.db, "restored", machine.Quarantined)
	b.db.Exec(t, `UPDATE weir.deliveries SET from_state = state, quarantine_reason = 'restored' WHERE id = $1`, restored)

	b.run("requeue", arg(held), "--yes").wants(exitUsage, "--reason")
	yes("requeue", arg(held), "--token", "").wants(exitUsage, "--yes needs --token")
	yes("requeue", arg(held), arg(restored)).wants(exitUsage, "may be billed twice")
	b.state(held, machine.Quarantined)
	yes("requeue", arg(held), "999", "--json").wants(exitFindings, `"performed": true`, `"done": true`, "no such item")
	b.state(held, machine.Pending)
	b.state(restored, machine.Quarantined)
	yes("requeue", "--tenant", "nobody").wants(exitOK, "0 items moved")
	yes("abandon", arg(held)).wants(exitUsage, "to abandon pending items")
	b.state(held, machine.Pending)
	var hold admin.Preview
	b.run("hold", arg(held), "--json").json(&hold)
	yes("hold", "--token", hold.Token).wants(exitOK)
	for _, command := range []string{"requeue", "abandon"} {
		yes(command, arg(held)).wants(exitUsage, "weir hold has held")
	}
	b.state(held, machine.Quarantined)
	yes("abandon", "--quarantine-reason", "restored").wants(exitOK, "1 item moved")

	arrived, lost, late := b.uncertain("cus_1", "5", true), b.uncertain("cus_2", "5", false), b.uncertain("cus_3", "5", false)
	b.db.Exec(t, `BEGIN; SET LOCAL session_replication_role = replica;
UPDATE weir.deliveries SET first_attempt_at = now() - interval '2 days' WHERE id = `+arg(late)+`; COMMIT`)
	yes("recover").wants(exitUsage, "--yes needs --token")
	yes("recover", arg(late), "--as", "pending").wants(exitUsage, "may be billed twice")
	b.state(late, machine.Uncertain)
	yes("recover", arg(late), "--as", "rejected").wants(exitOK)
	b.state(late, machine.Rejected)
	b.run("recover", "--apply").wants(exitOK, "1 accepted, 1 sent again")
	b.state(arrived, machine.Accepted)
	b.state(lost, machine.Pending)

	b.run("gc", "--keep", "0s", "--force", "--accepted", "--yes").wants(exitOK, "Removed 2 items")
}

// Without a token, migrate down stops at the first migration whose tables have rows.
func TestDownWithoutAToken(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	b := newBilling(t, sandbox.Config{})
	b.accepted("cus_1", "5", true)
	b.run("gc", "--keep", "0s", "--force", "--accepted", "--yes").wants(exitOK, "Removed 1 item")
	for !t.Failed() {
		var d Downgrade
		if b.run("migrate", "down", "--json").json(&d); d.Migration.Name == "removed" {
			break
		}
		b.run("migrate", "down", "--yes").wants(exitOK, "Undid")
	}
	b.run("migrate", "down", "--yes").wants(exitUsage, "needs --token to delete the rows of weir.removed_items")
	b.run("migrate", "down").wants(exitOK, "41 removed", "bill it twice")
}

func TestAcknowledgeActsOrFails(t *testing.T) {
	t.Parallel()
	b := newBilling(t, sandbox.Config{})
	b.accepted("cus_1", "5", true)
	b.deliver(b.foreign("cus_1", "3"))
	line := strings.Fields("reconcile --acknowledge --reason importer")
	b.run(line...).wants(exitUsage, "Stripe has 8", "nothing was done: add --yes")
	b.run("operations").wants(exitOK, "No operations")
	b.run(append(line, "--yes", "--json")...).wants(exitOK, `"act": "acknowledged"`, `"standing": "differs"`, `"lane": "stripe"`)
	b.run("reconcile", "--apply").wants(exitOK, "Confirmed 1 item")
}
