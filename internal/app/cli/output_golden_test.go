package cli

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/machine"
)

// session is what a person types, one command after the other. TOKEN is the one that the command before has printed, ID-… an item;
// a line that begins with + is run with --json first.
const session = `
+status
+status --count
+list
+list --attention
+queue
list --state accepted,confirmed --oldest-first --limit 1
list --limit 2
list --tenant nobody
+show ID-pending
+show ID-leased
+show ID-accepted
+show ID-confirmed
+show ID-uncertain
+show ID-rejected
+show ID-quarantined
show 99999
+requeue ID-quarantined ID-pending 99999
requeue --tenant t1
requeue --yes --token TOKEN --actor ann --reason fixed
requeue --yes --token TOKEN --actor ann --reason fixed
+hold --tenant t1
hold --yes --token TOKEN --actor ann --reason disputed --json
+release
release ID-rejected
+replace ID-quarantined --payload {"value":"2"}
replace ID-quarantined --payload {"value":"2"} --yes --token TOKEN --actor ann --reason typo
show ID-quarantined
+abandon ID-rejected
abandon --yes --token TOKEN --actor ann --reason lost
+abandon ID-accepted
show ID-rejected
+recover
+recover ID-uncertain --as pending
recover --yes --token TOKEN --actor ann --reason looked
recover ID-accepted
recover --as nothing
+reconcile
reconcile --all --json
reconcile --apply
+reconcile list
reconcile --acknowledge
+reconcile --customer cus_2 --missing ID-dropped
reconcile --customer cus_2 --missing ID-dropped --yes --token TOKEN --actor ann --reason support
+reconcile --customer cus_6 --acknowledge
reconcile --customer cus_6 --acknowledge --yes --token TOKEN --actor ann --reason importer
reconcile --customer cus_6 --acknowledge
reconcile list
+reconcile --undo 1
reconcile --undo 1 --yes --token TOKEN --actor ann --reason wrong
reconcile --undo 1
operations --json
+status
+invoices
+gc
+gc --keep 0d --force --include-accepted
gc --keep 0d --force --include-accepted --yes --token TOKEN
+gc
+mend
mend --yes --token TOKEN
+adopt
adopt x --reason y
+slot status
slot create
+slot status
+slot drop
slot drop --yes --token TOKEN
slot drop
+config check
+migrate status
+migrate up
+migrate down
enqueue --example --dry-run
enqueue --dry-run --json
requeue --yes
requeue --token x
mend --yes
list --state open
list --limit 0
gc --keep 1d
doctor --offline
`

// masks are what differs from run to run.
var masks = []struct{ pattern, by string }{
	{`(?m)\b(?:[0-9a-z]{9,12}-)?[2-9A-Z]{4}-[2-9A-Z]{4}([ ":]|$)`, "TOKEN$1"},
	{`("looked_by": ?"|\(preview: )[^")]*`, "${1}USER"},
	{`weir_[0-9a-f]{64}`, "weir_HASH"},
	{`("(lease_token|[a-z_]*_bytes|active_pid)": ?)\d+`, "${1}N"},
	{`\b[0-9a-f]{12}\b`, "TOKEN"},
	{`\d{4}-\d\d-\d\dT[0-9:.]+(Z|\+\d\d:\d\d)`, "TIME"},
	{`\b\d{10}\b`, "UNIX"},
	{`("oldest_open": {\n *"stripe": )[0-9.e-]+`, "${1}N"},
	{`\b\d{15,}/[0-9A-F]+/\d+`, "HISTORY"},
	{`\b[0-9A-F]+/[0-9A-F]{6,}\b`, "LSN"},
	{`127\.0\.0\.1:\d+`, "HOST"},
	{`\b(\d+(\.\d+)?(µs|ms|s|m|h|d))+\b`, "AGE"},
	{`\b[0-9.]+ (B|kB|MB|GB|KiB|MiB|GiB)\b`, "SIZE"},
	{`Postgres [0-9.]+[^\n"]*`, "Postgres N"},
	{`\d+ dead and \d+ live`, "N dead and N live"},
	// Which deadline comes first depends on the day of the month.
	{`,\n *"resend": true`, ""},
	{` A resend is safe for another AGE\.`, ""},
	{`Act within AGE[^\n]*|The invoice closed AGE ago\.`, "DEADLINE"},
	{` {2,}`, "  "},
}

// What the commands print is read by people and by scripts: a change of it is seen here. It runs alone, since doctor would name
// the transactions of other tests.
func TestOutput(t *testing.T) {
	withinOneHour(t)
	b := newBilling(t, sandbox.Config{})
	b.env = append(b.env, "WEIR_HTTP_LISTEN=127.0.0.1:1") // another test's relay may have the default
	// Problems are sorted by their deadlines. Without edges, the end of the month is one.
	b.db.Exec(t, `INSERT INTO weir.edges SELECT tenant, date_trunc('hour', now()) + days * interval '1 day'
		FROM unnest('{t,t1,cus_1,cus_2,cus_3,cus_4,cus_5,cus_6}'::text[]) tenant, unnest('{-9,9}'::int[]) days`)
	ids := []string{"TOKEN", "none"}
	for _, state := range []machine.State{machine.Pending, machine.Accepted, machine.Confirmed, machine.Uncertain, machine.Rejected, machine.Quarantined} {
		ids = append(ids, "ID-"+string(state), arg(stage(t, b.db, string(state), state)))
	}
	ids = append(ids, "ID-leased", arg(b.claim("cus_1", "1").ID), "ID-dropped", arg(b.accepted("cus_2", "7", false)))
	b.accepted("cus_3", "5", true)
	b.uncertain("cus_4", "5", true)
	b.uncertain("cus_5", "5", false)
	b.accepted("cus_6", "1", true)
	b.deliver(b.foreign("cus_6", "2"))
	var out strings.Builder
	for line := range strings.SplitSeq(strings.TrimSpace(session), "\n") {
		line, both := strings.CutPrefix(line, "+")
		args := strings.Fields(strings.NewReplacer(ids...).Replace(line))
		if both {
			fmt.Fprintf(&out, "$ weir %s --json\n%s", line, transcript(b.run(append(args, "--json")...)))
		}
		r := b.run(args...)
		if found := regexp.MustCompile(`(?:--token |"token": ")([0-9a-zA-Z-]{9,})`).FindStringSubmatch(r.stdout); found != nil {
			ids[1] = found[1]
		}
		fmt.Fprintf(&out, "$ weir %s\n%s", line, transcript(r))
	}
	text := strings.ReplaceAll(out.String(), b.db.Name(), "DATABASE")
	if b.db.Major(t) >= 17 {
		text = asBeforePostgres17(t, text)
	}
	golden(t, "commands.txt", text)
}

// asBeforePostgres17 demands what newer servers add to a slot's status, and takes it out. slot status and slot drop each
// print it once.
func asBeforePostgres17(t *testing.T, text string) string {
	t.Helper()
	for newer, older := range map[string]string{
		`"inactive_since": "TIME",` + "\n  ": "",
		`"failover": true`:                   `"failover": false`,
		"NOBODY READS IT since TIME":         "NOBODY READS IT",
	} {
		if n := strings.Count(text, newer); n != 2 {
			t.Errorf("want %q twice, got it %d times", newer, n)
		}
		text = strings.ReplaceAll(text, newer, older)
	}
	return text
}

// transcript is what a command has written, standard error behind a bar, without what differs from run to run.
func transcript(r *result) string {
	text := r.stdout
	for line := range strings.Lines(r.stderr) {
		text += "| " + line
	}
	for _, m := range masks {
		text = regexp.MustCompile(m.pattern).ReplaceAllString(text, m.by)
	}
	return fmt.Sprintf("%sexit code %d\n\n", text, r.code)
}
