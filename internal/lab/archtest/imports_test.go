// Package archtest holds the rules of weir's structure, with a reason each. It has only tests.
package archtest

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/weir-relay/weir/"

// A ban forbids some packages to import others. Tests may import anything.
//
// Both sides are lists of patterns, divided by spaces. weir's own packages begin with "./". As for the go command,
// "/..." includes the packages below. A "*" stands for any one folder, and a "!" takes packages out of the list.
type ban struct {
	packages string
	imports  string
	why      string
}

const (
	// providerParts talk to Stripe or Metronome.
	providerParts = "./internal/delivery/stripe/... ./internal/delivery/metronome/... " +
		"./internal/billing/fromstripe/... ./internal/billing/frommetronome"
	// relayParts run inside a relay.
	relayParts = "./internal/delivery/due/... ./internal/delivery/sieve ./internal/delivery/presence " +
		"./internal/delivery/standby ./internal/delivery/takeover ./internal/delivery/homewatch " +
		"./internal/delivery/olditems ./internal/delivery/timeout"
)

// except returns the patterns that take some packages out of a list.
func except(patterns string) string { return "!" + strings.ReplaceAll(patterns, " ", " !") }

// bans lists the imports that would do harm, although the ranks allow them. All other imports are allowed.
var bans = []ban{
	{
		packages: "./outbox/... ./usage ./inbox",
		imports:  "./... !./outbox !./internal/base/...",
		why:      "applications import this package, and must not be linked with the relay",
	},
	{
		packages: "./machine ./migrations/... ./exporter ./internal/delivery/stuckrows ./internal/delivery/lostcommits",
		imports: "./... !./internal/base/... !./outbox !./migrations/... !./machine " +
			"!./internal/delivery/stuckrows !./internal/delivery/lostcommits",
		why: "the other parts agree on the schema, an item's states and the exporter's contract, so these depend on none of them",
	},
	{
		packages: "./internal/delivery/... ./internal/billing/... ./replication/... ./checkpoint",
		imports:  "./relay ./tracing ./exporter/*/...",
		why:      "a relay and an exporter are built from these parts, and the program joins them",
	},
	{
		packages: "./cmd/... ./examples/... ./exporter/exportertest",
		imports:  "./internal/app/...",
		why:      "these work without the program's commands, pages and settings file",
	},
	{
		packages: "./internal/app/... !./internal/app/cli",
		imports:  "./internal/app/cli os/signal",
		why:      "only the command line knows that it is a process; the other parts get a context and arguments",
	},
	{
		packages: "./internal/app/feature/... ./internal/app/admin",
		imports:  "./internal/app/console ./internal/app/daemon",
		why:      "a feature works the same in each of its hosts, so it knows none of them",
	},
	{
		packages: "./... !./exporter/*/... !./internal/app/... !./internal/trial/... !./internal/lab/... !./examples/... " +
			except(providerParts),
		imports: "./exporter/*/... " + providerParts,
		why:     "the relay and billing serve every destination through an interface",
	},
	{
		packages: "./exporter/... " + providerParts,
		imports:  "./relay ./replication/... ./checkpoint ./internal/delivery ./internal/delivery/host ./internal/delivery/schedule",
		why:      "an exporter gets items and returns outcomes, however the items were found",
	},
	{
		packages: "./... !./relay !./internal/delivery/schedule " + except(relayParts),
		imports:  relayParts,
		why:      "these are the parts of a relay, and only a relay runs them",
	},
	{
		packages: "./relay " + relayParts,
		imports:  "./internal/delivery/subscription ./internal/delivery/outboxtable ./internal/delivery/retention",
		why:      "only weir run has these jobs, and an item's path works without them",
	},
	{
		packages: "./... !./internal/delivery/due !./internal/delivery/schedule",
		imports:  "./internal/delivery/due/queue ./internal/delivery/due/arrivals",
		why:      "package due alone finds due items and holds their queue; schedule shares a constant with it",
	},
	{
		packages: "./internal/billing/count/... !./internal/billing/count " +
			"!./internal/billing/count/pass !./internal/billing/count/databases",
		imports: "./internal/billing/count/... ./internal/billing/periods !./internal/billing/count/store",
		why:     "each of these jobs can be read without the others",
	},
	{
		packages: "./internal/billing/count/pass",
		imports:  "./internal/billing/count/cutover ./internal/billing/count/report",
		why:      "whoever follows a sum needn't read about cutovers or reports",
	},
	{
		packages: "./internal/billing/reconcile/internal/... !./internal/billing/reconcile/internal/rounds",
		imports:  "./internal/billing/reconcile/... !./internal/billing/reconcile/internal/compare",
		why:      "each of these jobs can be read without the others",
	},
	{
		packages: "./internal/billing/reconcile/internal/rounds",
		imports:  "./internal/billing/reconcile/internal/customers ./internal/billing/reconcile/internal/reporters",
		why:      "a round has the hours that it compares repaired, and package reconcile calls the other jobs",
	},
	{
		packages: "./internal/billing/invoice/feeds ./internal/billing/invoice/verdict",
		imports: "./... github.com/jackc/... database/sql net/http " +
			"!./internal/billing/invoice/feeds !./internal/billing/settle !./internal/delivery/sums/ledger " +
			"!./internal/delivery/sums/freeusage !./internal/delivery/provider !./internal/base/payload !./machine",
		why: "a line and its verdict are plain values, so that tests can show the verdict any invented line",
	},
	{
		packages: "./internal/billing/invoice/internal/... !./internal/billing/invoice/internal/debts",
		imports: "./internal/billing/invoice/internal/... " +
			"!./internal/billing/invoice/internal/events !./internal/billing/invoice/internal/progress",
		why: "each of these jobs can be read without the others",
	},
	{
		packages: "./internal/billing/invoice/store",
		imports:  "./internal/billing/invoice/internal/... !./internal/billing/invoice/internal/events",
		why:      "what is stored can be read without the jobs that have found it",
	},
	{
		packages: "./internal/billing/invoice/internal/compare",
		imports:  "./internal/billing/invoice/store",
		why:      "a comparison changes nothing",
	},
	{
		packages: providerParts,
		imports:  "./internal/billing/invoice/... !./internal/billing/invoice/feeds",
		why:      "a provider says what it has invoiced, and needn't know what becomes of that",
	},
	{
		packages: "./internal/delivery/sums/proof",
		imports:  "./... !./internal/delivery/sums/ledger",
		why:      "the rules of an hour see only plain values, so that tests can show them any invented hour",
	},
	{
		packages: "./internal/billing/settle ./internal/delivery/schedule ./internal/delivery/due/queue ./internal/billing/count/cadence " +
			"./internal/delivery/sums/proof",
		imports: "github.com/jackc/... database/sql net/http",
		why:     "this package decides over plain values, so that its tests need no server",
	},
	{
		packages: "./exporter/*/sandbox/... ./internal/trial/*/sandbox/... " +
			"./internal/lab/torture/judge ./internal/lab/torture/stage " +
			"./internal/lab/torture/invoices ./internal/lab/torture/shards ./internal/lab/torture/year",
		imports: "./... !./exporter/*/sandbox/... !./internal/trial/*/sandbox/... !./internal/lab/... !./internal/base/wait " +
			"!./internal/trial/postgres !./internal/trial/process !./internal/trial/proxy !./internal/trial/localhttp " +
			"!./internal/trial/script",
		why: "a sandbox or a model that shared code with weir would share its mistakes",
	},
	{
		packages: "./... !./exporter/*/... !./internal/trial/*/sandbox/... !./internal/lab/... " + except(providerParts),
		imports:  "github.com/stripe/... github.com/twmb/... github.com/aws/... github.com/nats-io/... github.com/rabbitmq/...",
		why:      "only a destination's exporter knows its client library",
	},
	{
		packages: "./... !./outbox/gormoutbox !./internal/app/... !./internal/lab/bench/cmd",
		imports:  "gorm.io/... github.com/spf13/cobra go.opentelemetry.io/otel/sdk/...",
		why:      "a program that imports weir's packages chooses its own ORM, command line and tracer",
	},
}

// forbids reports whether the ban forbids a package to import another.
func (b ban) forbids(importer, imported string) bool {
	return matches(b.packages, importer) && matches(b.imports, imported)
}

// matches reports whether a list of patterns includes a package.
func matches(patterns, name string) bool {
	included := false
	for pattern := range strings.FieldsSeq(patterns) {
		pattern, excludes := strings.CutPrefix(pattern, "!")
		if matchesPattern(pattern, name) {
			included = !excludes
		}
	}
	return included
}

func matchesPattern(pattern, name string) bool {
	if folder, ours := strings.CutPrefix(pattern, "./"); ours {
		pattern = path.Join(module, folder)
	}
	pattern, includesBelow := strings.CutSuffix(pattern, "/...")
	folders := strings.Split(name, "/")
	if depth := strings.Count(pattern, "/") + 1; includesBelow && len(folders) > depth {
		name = path.Join(folders[:depth]...)
	}
	matched, _ := path.Match(pattern, name) // a malformed pattern matches nothing, which TestBansNameExistingPackages reports
	return matched
}

// binary is what must not get into the program, with what lies below it.
var binary = []struct{ imported, why string }{
	{"testing", "tests stay tests"},
	{module + "internal/lab", "tests stay tests"},
	{"github.com/twmb/franz-go/pkg/kfake", "it is a broker for tests"},
	{"github.com/cloudevents", "it panics at some events"},
	{"gorm.io", "it is for producers"},
	{"google.golang.org/grpc", "it is large, and spans go by HTTP"},
	{"net/http/pprof", "it shows memory to whoever asks"},
	{"plugin", "the program is static"},
	{"C", "the program is static"},
}

func TestBannedImports(t *testing.T) {
	for _, p := range packages(t, "./...") {
		for _, imported := range p.Imports {
			for _, ban := range bans {
				if ban.forbids(p.ImportPath, imported) {
					t.Errorf("%s must not import %s: %s", p.ImportPath, imported, ban.why)
				}
			}
		}
	}
}

func TestBansMatch(t *testing.T) {
	for _, c := range []struct {
		importer, imported string
		want               bool
	}{
		{module + "outbox", module + "relay", true},
		{module + "outbox/gormoutbox", module + "outbox", false},
		{module + "internal/delivery/due/arrivals", module + "exporter/kafka", true},
		{module + "internal/delivery/due/arrivals", module + "exporter", false},
		{module + "internal/trial/stripe/sandbox/metering", module + "internal/base/payload", true},
		{module + "internal/billing/invoice", module + "internal/billing/fromstripe", true},
		{module + "internal/billing/fromstripe", module + "internal/delivery/stripe/api", false},
		{module + "internal/billing/count", module + "internal/delivery/presence", true},
		{module + "relay", "github.com/twmb/franz-go/pkg/kgo", true},
		{module + "exporter/kafka", "github.com/twmb/franz-go/pkg/kgo", false},
	} {
		got := slices.ContainsFunc(bans, func(b ban) bool { return b.forbids(c.importer, c.imported) })
		if got != c.want {
			t.Errorf("%s imports %s: banned = %v, want %v", c.importer, c.imported, got, c.want)
		}
	}
}

// A ban that names a package which has moved would pass for ever.
func TestBansNameExistingPackages(t *testing.T) {
	all := packages(t, "-deps", "./...")
	for _, ban := range bans {
		for pattern := range strings.FieldsSeq(ban.packages + " " + ban.imports) {
			pattern = strings.TrimPrefix(pattern, "!")
			if !slices.ContainsFunc(all, func(p listed) bool { return matchesPattern(pattern, p.ImportPath) }) {
				t.Errorf("no package matches %s: change it in bans", pattern)
			}
		}
	}
}

func TestBinary(t *testing.T) {
	for _, p := range packages(t, "-deps", "./cmd/weir") {
		for _, ban := range binary {
			if within(p.ImportPath, ban.imported) {
				t.Errorf("weir is linked with %s: %s", p.ImportPath, ban.why)
			}
		}
	}
}

// What only tests need of other projects stays in the module internal/lab/thirdparty, and go install can build weir.
func TestModule(t *testing.T) {
	text, err := os.ReadFile("../../../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	for _, word := range []string{"replace ", "thirdparty", "chromedp", "nats-server", "testcontainers", "uptrace/bun", "jmoiron/sqlx", "lib/pq"} {
		if strings.Contains(string(text), word) {
			t.Errorf("go.mod contains %q", word)
		}
	}
}

// within reports whether path is root or below it.
func within(path, root string) bool {
	return path == root || strings.HasPrefix(path, root+"/")
}

// listed is what go list says of a package.
type listed struct {
	ImportPath string
	Name       string
	Doc        string // the first sentence of its comment
	Dir        string
	GoFiles    []string
	Imports    []string
}

// packages lists packages as the program is built: without cgo.
func packages(t *testing.T, args ...string) []listed {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", append([]string{"list", "-json=ImportPath,Name,Doc,Dir,GoFiles,Imports"}, args...)...)
	cmd.Dir = "../../.."
	cmd.Env = append(cmd.Environ(), "CGO_ENABLED=0")
	out, err := cmd.Output()
	if err != nil {
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			t.Fatalf("go list: %v: %s", err, exit.Stderr)
		}
		t.Fatalf("go list: %v", err)
	}
	var all []listed
	for d := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p listed
		err := d.Decode(&p)
		if errors.Is(err, io.EOF) {
			return all
		}
		if err != nil {
			t.Fatalf("go list: %v", err)
		}
		all = append(all, p)
	}
}
