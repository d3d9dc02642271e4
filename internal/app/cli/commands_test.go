package cli

import (
	"bytes"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// use is how a documented command is run.
type use struct {
	given func(*scene) map[string]string // what there is for it to act on, and what the placeholders stand for
	says  string                         // by exit code 0, or by 1 where found
	found bool
	then  string // what the command says that its preview prints
}

func applicationTables(s *scene) map[string]string {
	s.db.Exec(s.t, textOf(repository+"/examples/saas/schema.sql"))
	return nil
}

// uses are those of every command that a document shows.
var uses = map[string]use{
	"weir abandon ID":                         {given: an(machine.Rejected), says: "never billed", then: "1 item moved"},
	"weir adopt":                              {given: copied, says: "Relays send nothing from here"},
	"weir adopt HISTORY --reason …":           {given: copied, says: "adopted this database"},
	"weir config check":                       {says: "The settings are valid"},
	"weir config reference":                   {says: "| `policy.lease` |"},
	"weir config show":                        {says: "env WEIR_STRIPE_KEY"},
	"weir console":                            {},
	"weir init":                               {given: applicationTables, says: "input_tokens = sum(input_tokens)"},
	"weir init --help":                        {says: "--customers-from"},
	"weir usage correct --help":               {says: "--to"},
	"weir doctor":                             {says: "schema"},
	"weir enqueue":                            {given: piped, says: "1 enqueued"},
	"weir enqueue --errors":                   {given: refused, found: true, says: "1 invalid"},
	"weir bench":                              {says: "soak"},
	"weir demo":                               {says: "billed"},
	"weir enqueue FILE --dry-run":             {says: "1 valid"},
	"weir enqueue usage.ndjson":               {says: "1 enqueued"},
	"weir gc":                                 {given: old, says: "Would remove 1 item", then: "Removed 1 item"},
	"weir gc --include-accepted":              {given: old, says: "Would remove 2 items", then: "Removed 2 items"},
	"weir gc --list":                          {given: old, says: "confirmed"},
	"weir gc --list --json":                   {given: old, says: `"payload":`},
	"weir hold ID":                            {given: an(machine.Pending), says: "Would hold 1 item", then: "1 item moved"},
	"weir hold --tenant acme --lane stripe":   {says: "from now on", then: "Later items are held too"},
	"weir abandon --tenant acme":              {says: "Nothing to do"},
	"weir usage settle --why forgotten":       {given: oldEvent, says: "70", then: "is billed"},
	"weir release --tenant acme":              {says: "Nothing to do"},
	"weir list":                               {given: an(machine.Accepted), says: "accepted"},
	"weir list --attention":                   {given: an(machine.Uncertain), says: "uncertain"},
	"weir list --expired":                     {given: expired, says: "the lease of dead has expired"},
	"weir list --json":                        {given: an(machine.Quarantined), says: `"state":"quarantined"`},
	"weir mend":                               {given: torn, says: "Found 1 item without a delivery row", then: "Added the delivery rows of 1 item"},
	"weir migrate down":                       {says: "Would undo", then: "Undid"},
	"weir migrate roles":                      {given: alone, says: "created, granted"},
	"weir retention":                          {says: "9600h"},
	"weir migrate up":                         {says: "The schema is up to date."},
	"weir resume LANE":                        {given: pausedLane, says: "Would resume lane stripe", then: "is resumed"},
	"weir reconcile":                          {given: unsent, found: true, says: "weir has 7 more"},
	"weir reconcile --acknowledge":            {given: surplus, says: "Stripe has 8", then: "acknowledged"},
	"weir reconcile --apply":                  {given: unsent, found: true, says: "weir has 7 more"},
	"weir reconcile --bill-shortfalls":        {given: drifted, found: true, says: "Nothing to bill"},
	"weir reconcile --missing IDS":            {given: unsent, says: "7", then: "rejected as missing"},
	"weir reconcile --undo":                   {given: acknowledged, says: "Would take the acknowledgement back", then: "took back acknowledgement"},
	"weir reconcile list":                     {given: drifted, says: "cus_1"},
	"weir recover":                            {given: unsure, says: "Would recover 1 item", then: "1 accepted"},
	"weir recover --yes --token … --reason …": {given: previewed, says: "1 item moved"},
	"weir list --in-doubt":                    {says: "No items match"},
	"weir recover --as confirmed":             {says: "Nothing to do"},
	"weir recover ID":                         {given: unsure, says: "Would recover 1 item", then: "1 accepted"},
	"weir recover ID --as accepted":           {given: an(machine.Uncertain), says: "Would recover 1 item", then: "1 item moved"},
	"weir release":                            {given: held, says: "Would release 1 item", then: "1 item moved"},
	"weir replace ID":                         {given: an(machine.Rejected), says: "Would replace 1 item", then: "replaced 1 item"},
	"weir replace --reason-code REASON":       {given: rejectedForAReason, says: "Would replace 1 item", then: "replaced 1 item"},
	"weir replace ID --mode test":             {given: live, says: "Would replace 1 item", then: "1 item"},
	"weir replace ID --payload …":             {given: an(machine.Quarantined), says: "Would replace 1 item", then: "1 item"},
	"weir requeue ID":                         {given: an(machine.Quarantined), says: "Would requeue 1 item", then: "1 item moved"},
	"weir retry ID":                           {given: an(machine.Pending), says: "Would retry 1 item", then: "1 item"},
	"weir run":                                {says: "delivering"},
	"weir run --once":                         {says: "ran once"},
	"weir show ID":                            {given: an(machine.Quarantined), says: "unknown_meter"},
	"weir slot drop":                          {given: slotted, says: "Nothing was changed", then: "Dropped slot"},
	"weir slot status":                        {given: slotted, says: "NOBODY READS IT"},
	"weir status":                             {given: an(machine.Pending), says: "pending"},
	"weir subscriptions":                      {says: "There are no subscriptions"},
	"weir usage compare":                      {says: "Nothing was compared"},
	"weir usage cutover --spread":             {says: "No meter is in shadow mode"},
	"weir usage audit":                        {says: "No usage is counted yet"},
	"weir top":                                {says: "No relay runs"},
	"weir usage status":                       {says: "rows are counted"},
	"weir version --licences":                 {says: "Apache License"},

	"weir abandon --reason-code REASON --tenant TENANT": {given: quarantined, says: "never billed", then: "1 item moved"},
	"weir recover --as confirmed --lane LANE":           {given: func(*scene) map[string]string { return map[string]string{"LANE": "stripe"} }, says: "Nothing to do"},
	"weir recover --error unverified --as pending":      {given: unverified, says: "Would recover 1 item", then: "1 item moved"},
	"weir invoices":                                                {says: "0 lines read"},
	"weir invoices late":                                           {given: missed, says: "after the invoice was closed", found: true},
	"weir invoices settled":                                        {says: "Nothing was carried forward"},
	"weir invoices carry":                                          {given: missed, says: "Nothing was changed", then: "is carried forward"},
	"weir invoices carry --customer CUSTOMER":                      {given: missed, says: "Nothing was changed", then: "is carried forward"},
	"weir invoices write-off --customer CUSTOMER":                  {given: missed, says: "Nothing was changed", then: "is written off"},
	"weir invoices write-off --billed-by-hand --customer CUSTOMER": {given: missed, says: "Nothing was changed", then: "is written off"},

	"weir usage write-off --meter METER": {given: stray, says: "unknown_meter", then: "is written off"},
	"weir adopt --lane NAME":             {given: func(*scene) map[string]string { return map[string]string{"NAME": "stripe"} }, says: "nothing to adopt"},
	"weir requeue --reason-code REASON":  {given: quarantined, says: "Would requeue 1 item", then: "1 item moved"},

	"weir usage end-levels storage": {given: removedStorage, says: "time_weighted", then: "have ended"},

	"weir usage settle --table TABLE --why missed": {given: missedRow, says: "Nothing was changed", then: "acme"},
	"weir usage settle --table TABLE --why REASON": {given: missedRow, says: "Nothing was changed", then: "acme"},

	"curl -X POST http://127.0.0.1:9464/audit": {given: relayed, says: "{"},
	"weir explain":                       {given: explained, says: "tokens"},
	"weir migrate sql":                   {says: "CREATE TABLE weir.outbox"},
	"weir test billed --json":            {given: unsent, says: "cus_1"},
	"weir test clone NAME":               {given: cloned, says: "Created the database copy"},
	"weir test stripe":                   {given: reporting, says: "differ: 0, not checked: 0"},
	"weir test reset":                    {given: unsent, says: "Emptied"},
	"weir completion bash":               {says: "__start_weir"},
	"weir list --attention --format csv": {given: an(machine.Quarantined), says: ",quarantined,stripe,unknown_meter,"},
	"weir man FOLDER":                    {says: "Wrote the manual pages"},
	"weir operations":                    {given: acknowledged, says: "the importer"},
	"weir queue":                         {given: an(machine.Quarantined), says: "unknown_meter: 1 item is quarantined", then: "Would requeue 1 item"},
	"weir healthcheck":                   {given: relayed, says: "ok"},
	"weir usage adopt --copied-at TIME":  {given: uncounted, says: "Nothing was changed", then: "2 were written in this database"},
}

// explained completes a command that the text only names.
func rejectedForAReason(s *scene) map[string]string {
	an(machine.Rejected)(s)
	return map[string]string{"REASON": "http_500"}
}

func explained(s *scene) map[string]string {
	unsent(s)
	return map[string]string{"explain": "explain cus_1"}
}

// missedRow sets a row of a followed table aside.
func missedRow(s *scene) map[string]string {
	s.db.Exec(s.t, `INSERT INTO weir.waiting_usage (source, meter, reason, usage)
		VALUES ('requests', 'tokens', 'missed', to_jsonb(weir.new_reading('tokens', 'sum', 'requests:1', 'acme', now(), '{}', 70)))`)
	return map[string]string{"TABLE": "requests", "REASON": "missed"}
}

// oldEvent sets an event aside that may be a repeat.
func oldEvent(s *scene) map[string]string {
	s.db.Exec(s.t, `UPDATE weir.usage_memory SET since = now();
		SELECT weir.record_usage('acme', 'tokens', 70, 'a', now() - interval '40 days')`)
	return nil
}

// reporting lets the sandbox make its error reports.
func reporting(s *scene) map[string]string {
	go s.sandbox.Run(s.t.Context()) //nolint:errcheck // its configuration is valid
	return nil
}

func cloned(s *scene) map[string]string {
	alone(s)
	return map[string]string{"NAME": "copy"}
}

// documented are commands that a document shows within its text.
var documented = regexp.MustCompile("`((?:bin/)?weir [a-z][^`]*|curl [^`]*)`")

// Every command that the documents show does, as it stands there, what they say of it, and so does the one that its preview prints.
// Only what a person fills in is the test's: … and the words in capitals.
func TestDocumentedCommands(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	t.Parallel()
	found := map[string]bool{}
	for _, path := range []string{
		"README.md", "SECURITY.md", "deploy/prometheus/alerts.yml", "internal/lab/bench/README.md",
		"docs/guide/1a-quick-start-outbox.md", "docs/guide/1b-quick-start-usage.md", "docs/guide/2-ways-in.md",
		"docs/guide/3-how-it-works.md", "docs/guide/4-going-live.md", "docs/guide/5-watching.md", "docs/guide/6-fixing.md",
		"docs/billing/tutorial.md", "docs/billing/recording.md", "docs/billing/customers.md", "docs/billing/testing.md",
		"docs/billing/invoices.md", "docs/relay/slot.md",
		"docs/operate/further-uses.md", "docs/operate/configuration.md", "docs/operate/deployment.md", "docs/operate/failover.md",
		"docs/operate/hosted-postgres.md", "docs/operate/install.md", "docs/operate/roles.md", "docs/operate/several-relays.md",
		"docs/reference/metrics.md", "docs/reference/performance.md", "docs/reference/settings.md",
		"docs/runbook.md",
	} {
		text, err := os.ReadFile(repository + "/" + path)
		if err != nil {
			t.Fatal(err)
		}
		text = bytes.ReplaceAll(text, []byte("{{ with $labels.database }}--database {{ . }} {{ end }}"), nil) // these have no list
		for _, m := range documented.FindAllStringSubmatch(string(text), -1) {
			found[strings.TrimPrefix(strings.Join(strings.Fields(m[1]), " "), "bin/")] = true
		}
		for _, m := range regexp.MustCompile("bin/bench ([^`#\n]+)").FindAllStringSubmatch(string(text), -1) {
			labBench(t, append(strings.Fields(m[1]), "--help")...).wants(exitOK)
		}
	}
	for line := range found {
		if strings.HasPrefix(line, "weir bench ") { // these take minutes; TestBench has short ones
			newCLI(t).run(append(strings.Fields(line)[1:], "--help")...).wants(exitOK)
		} else if _, ok := uses[line]; !ok {
			t.Errorf("%s is documented, and no test runs it", line)
		}
	}
	for line, u := range uses {
		t.Run(line, func(t *testing.T) {
			t.Parallel()
			s := &scene{billing: newBilling(t, sandbox.Config{})}
			s.shell = newShell(t, s.env...)
			if err := os.WriteFile(filepath.Join(s.shell.dir, "usage.ndjson"), []byte(usage("a", "1")), 0o600); err != nil {
				t.Fatal(err)
			}
			values := []string{"FILE", "usage.ndjson", "--reason …", "--reason 'as documented'", "--payload …", `--payload '{"value": "2"}'`}
			if u.given != nil {
				for placeholder, value := range u.given(s) {
					values = append(values, placeholder, value)
				}
			}
			call := strings.NewReplacer(values...).Replace(line)
			if line == "weir run" {
				s.shell.serve("WEIR_HTTP_LISTEN=127.0.0.1:0 exec " + call) // weir status of other tests asks the default port
				return
			}
			if line == "weir console" {
				said := s.shell.untilTheEnd("WEIR_HTTP_CONSOLE_LISTEN=127.0.0.1:0 exec " + call)
				pgtest.Eventually(t, time.Minute, func() bool { return strings.Contains(said.String(), "http://127.0.0.1:") })
				return
			}
			codes := []int{}
			if u.found {
				codes = append(codes, exitFindings)
			}
			output := s.shell.paste(call, codes...)
			if !strings.Contains(output, u.says) {
				t.Errorf("%s: want %q in\n%s", call, u.says, output)
			}
			next := pastable(output)
			if u.then == "" {
				return
			}
			if len(next) == 0 {
				t.Fatalf("%s: want a command to go on with in\n%s", call, output)
			}
			if output := s.shell.paste(next[len(next)-1]); !strings.Contains(output, u.then) {
				t.Errorf("%s: want %q in\n%s", next[len(next)-1], u.then, output)
			}
		})
	}
}

// serve runs a relay until the test ends, and returns when it delivers. Its end must be in order.
func (s *shell) serve(script string) {
	s.t.Helper()
	awaitMessage(s.t, s.untilTheEnd(script), "delivering")
}

// untilTheEnd runs a program until the test ends, and returns what it prints.
func (s *shell) untilTheEnd(script string) *output {
	s.t.Helper()
	var said output
	shown, _ := s.command(script)
	c := exec.Command(shown.Path, shown.Args[1:]...) // it outlives the test's context, to end in order
	c.Dir, c.Env, c.Stdout, c.Stderr = shown.Dir, shown.Env, &said, &said
	if err := c.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		c.Process.Signal(os.Interrupt) //nolint:errcheck // Wait tells
		if err := c.Wait(); err != nil {
			s.t.Errorf("%s: %v\n%s", script, err, said.String())
		}
	})
	return &said
}

// The examples of weir help are understood as they stand there. What they are about may be gone: they share a database.
func TestHelpExamples(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	t.Parallel()
	b := newBilling(t, sandbox.Config{})
	b.db.Exec(t, `SELECT setval(pg_get_serial_sequence('weir.outbox', 'id'), 4710)`)
	if id := stage(t, b.db, "documented", machine.Quarantined); id != 4711 {
		t.Fatalf("got item %d", id)
	}
	s := newShell(t, b.env...)
	saved(s.dir, "usage.ndjson", usage("a", "1")+"\n")
	saved(s.dir, "usage.csv", "tenant_key,subject_ref,payload\nt_42,b,\"{\"\"customer\"\":\"\"cus_42\"\",\"\"meter\"\":\"\"tokens\"\",\"\"value\"\":1}\"\n")
	b.db.Exec(t, `INSERT INTO weir.relays (owner, version, started_at, seen_at, lanes)
		VALUES ('ended', '', now(), now() - interval '1 hour', '{"events": {"type": "webhook"}, "stripe": {"type": "stripe"}}')`)
	examples := 0
	for _, c := range root(kit.New(nil, io.Discard, io.Discard, nil)).Commands() {
		for _, line := range pastable(strings.ReplaceAll(c.Example, "\\\n", "")) {
			if c.Name() == "sandbox" {
				line += " --help" // else it serves until it is stopped
			}
			examples++
			s.paste(line, exitFindings, exitFailed)
		}
	}
	if examples < 20 {
		t.Errorf("only %d examples found", examples)
	}
}
