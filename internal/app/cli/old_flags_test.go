package cli

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/machine"
)

// A script of release 0.1.0 fails at a flag that is gone, instead of doing something else.
func TestOldFlagsAreRefused(t *testing.T) {
	t.Parallel()
	c := newCLI(t, "WEIR_STRIPE_URL=http://127.0.0.1:1")
	for _, line := range []string{
		"bench --settled", "bench memory --hold", "bench soak --for",
		"bench soak --together", "doctor --no-stripe", "gc --accepted", "gc --span", "list --abandoned", "list --oldest",
		"reconcile --reads", "recover --apply", "sandbox --uniqueness", "status --exact",
	} {
		flag := line[strings.Index(line, "--"):]
		c.run(strings.Fields(line)...).wants(exitUsage, "unknown flag: "+flag+". If it was renamed, CHANGELOG.md")
	}
}

func TestUnknownNamesOnTheCommandLine(t *testing.T) {
	t.Parallel()
	c := newCLI(t, "WEIR_STRIPE_URL=http://127.0.0.1:1")
	for line, want := range map[string]string{
		"status --jsno":                         "unknown flag: --jsno; did you mean --json?",
		"list --oldest_first":                   "did you mean --oldest-first?",
		"list --password=swordfish":             "unknown flag: --password.",
		"list --hunter2hunter2":                 "unknown flag: --(redacted: 14 characters).",
		"list -swordfish":                       "(redacted: 9 characters)",
		"list --filter buyer=swordfish":         `there is no filter "buyer"`,
		"list --filter purchaser=a":             `there is no filter "purchaser"`,
		"swordfish":                             "has no command (redacted: 9 characters)\n",
		"upgrade":                               `has no command "upgrade". To upgrade, run the new program's weir doctor`,
		"refund":                                `has no command "refund". To refund one event`,
		"refund-swordfish":                      "has no command (redacted: 16 characters)\n",
		"config show usage.merge_after":         `"usage.merge_after"`,
		"status --set reconcile.reads_per_hour": `--set "reconcile.reads_per_hour": write key=value`,
		"status --set usage.metres.tokens.write_off_up_to=1": "usage.metres.tokens.write_off_up_to: unknown setting",
		"stop":      "has no command \"stop\"\n", // not top
		"slot stop": "has no command \"stop\"\n", // not drop
	} {
		r := c.run(strings.Fields(line)...)
		r.wants(exitUsage, want)
		r.keeps("password", "swordfish", "hunter2")
	}
}

func TestYesNeedsAToken(t *testing.T) {
	t.Parallel()
	b := newBilling(t, sandbox.Config{})
	held, uncertain := stage(t, b.db, "held", machine.Quarantined), stage(t, b.db, "unsure", machine.Uncertain)
	for _, line := range []string{
		"requeue " + arg(held) + " --reason fixed",
		"abandon " + arg(held) + " --reason unwanted",
		"recover " + arg(uncertain) + " --as rejected --reason refused",
		"recover --reason proven",
		"reconcile --acknowledge --reason importer",
		"reconcile --missing 1 --reason dropped",
		"gc --keep 0s --force",
		"slot drop",
		"migrate down",
	} {
		b.run(strings.Fields(line+" --yes")...).wants(exitUsage, "--yes needs --token", "without --yes first")
	}
	b.state(held, machine.Quarantined)
	b.state(uncertain, machine.Uncertain)
	b.run("operations").wants(exitOK, "No operations")
}

func TestAcknowledgeActsOrFails(t *testing.T) {
	t.Parallel()
	b := newBilling(t, sandbox.Config{})
	b.accepted("cus_1", "5", true)
	b.deliver(b.foreign("cus_1", "3"))
	b.run("reconcile", "--acknowledge", "--reason", "importer").wants(exitUsage, "Stripe has 8", "nothing was done: add --yes")
	b.run("operations").wants(exitOK, "No operations")
	b.confirm("importer", "reconcile", "--acknowledge").wants(exitOK)
	b.run("reconcile", "--apply").wants(exitOK, "Confirmed 1 item")
}
