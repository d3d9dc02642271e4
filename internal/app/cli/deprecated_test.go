package cli

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/machine"
)

func TestYesWithoutAToken(t *testing.T) {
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
