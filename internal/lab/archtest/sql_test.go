package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// statementless lists the packages that contain no SQL statement at all: they call those that do.
var statementless = []string{"cmd/weir", "internal/app/cli", "internal/app/admin", "internal/app/daemon", "internal/app/console", "internal/app/lanes", "internal/app/config", "internal/engine/collect/bulk", "internal/app/kit", "internal/app/web", "internal/app/web/charts"}

// owners lists the packages whose SQL may name weir's tables. All others may only read catalogs.
var owners = []struct {
	name string // with what lies below it
	of   string // the only table; "" for all
	why  string
}{
	{"machine", "", "it moves items from state to state"},
	{"internal/rows/stuckrows", "", "it finds out why the database refuses to change an item, and records that"},
	{"internal/core/audit", "", "it compares the two rows of each item, and keeps the progress of shared jobs"},
	{"internal/rows/lostcommits", "", "it only reads which items are in doubt"},
	{"internal/core/tenanthold", "", "it keeps the standing holds, and finds their items for package machine"},
	{"internal/core/purge", "", "it removes and packs finished items"},
	{"internal/app/doctor", "outbox", "it enqueues an item for a rehearsal, which it rolls back"},
	{"checkpoint", "", "it keeps positions and counts, and counts items"},
	{"internal/engine/verify/reconcile", "", "it compares items with the provider's records"},
	{"internal/engine/verify/invoice", "", "it compares items with the provider's invoices, keeps the results, and enqueues the usage that it carries forward"},
	{"internal/core/closing", "", "it only reads when invoices close"},
	{"internal/engine/verify/prospect", "", "it only reads whether an invoice awaits some usage"},
	{"internal/engine/verify/failover", "", "it only reads what a failover may have done"},
	{"internal/engine/retention", "", "it only reads how fast the tables grow"},
	{"internal/providers", "deliveries", "it only reads which cancellations Stripe refuses"},
	{"internal/providers", "outbox", "likewise"},
	{"internal/core/sums/lane", "home", "it reads no sums for a copy that no relay works in"},
	{"internal/core/ledger", "", "it only reads what was sent"},
	{"internal/core/allowance", "reconcilers", "it counts the requests to a provider"},
	{"internal/core/job", "audits", "it keeps the failures of jobs that relays take turns at"},
	{"internal/core/control", "lane_controls", "it keeps what people tell all relays about a lane"},
	{"internal/core/purpose", "lane_controls", "it reads which lanes bill, in one statement with their types"},
	{"internal/core/action", "", "it keeps previews, and records what people have confirmed"},
	{"internal/core/inspect", "", "it only reads items, for people"},
	{"internal/core/unvouched", "", "it records which accepted items Stripe's stream may have dropped"},
	{"internal/core/onpurpose", "", "it only reads which open items wait on purpose"},
	{"internal/core/home", "", "it finds out which copy of the database this is"},
	{"internal/engine/count", "", "it counts usage, and enqueues an item for each window in the same transaction"},
	{"internal/engine/collect/attach", "", "it gives a table its mark and its view, and takes them away"},
	{"internal/engine/collect/ingest", "", "it records the events of requests, and reads their totals"},
	{"internal/engine/collect/subscription", "", "it moves its cursor, and enqueues the items of the rows in the same transaction"},
	{"internal/app/monitor", "", "it keeps rollups, events and audits, and only reads the other tables"},
	{"internal/app/explain", "", "it only reads, to lead from a customer's usage to its invoice"},
	{"internal/core/purpose", "relays", "it only reads the types of the lanes, from there and from weir.home"},
	{"internal/core/purpose", "meters", "it only reads which lanes carry usage"},
	{"internal/engine/deliver/due/arrivals", "", "it only reads ids, to tell the lanes where to look"},
	{"internal/engine/deliver/unread", "", "it only reads when each source of items was last visited"},
	{"internal/engine/deliver/takeover", "relays", "it marks the relays that have died"},
	{"internal/engine/collect/bulk/imported", "", "it compares a file with earlier imports, and records its events"},
	{"internal/engine/collect/bulk/resaved", "", "it looks for the items of a file in other spellings"},
	{"internal/engine/removal", "", "it looks for unsent usage in a schema of any version, and drops that"},
	{"internal/engine/collect/follow", "", "it compares followed tables with the settings, and lists what they have set aside"},
	{"internal/engine/collect/outboxtable", "", "it applies the settings of outbox tables, and compares them with what is stored"},
	{"internal/engine/verify/payers", "", "it copies the application's view into weir.customers"},
	{"internal/app/sessions", "sessions", "it keeps who is signed in to a console"},
	{"internal/app/rehearsal", "", "it empties and clones test databases"},
	{"internal/engine/unbilled", "", "it adds up unbilled usage, and gives a tenant its customer"},
	{"examples/saas", "", "it is an application"},
	{"migrations", "", "it creates the tables"},
	{"internal/lab", "", "it checks weir from outside, and shares no statement with it"},
	{"internal/trial", "", "it fills and measures a database of its own from outside"},
	{"outbox", "outbox", "it enqueues, and imports nothing of weir's"},
	{"inbox", "inbox", "it records handled messages, and imports nothing of weir's"},
	{"usage", "", "it records what happens, and imports nothing of weir's"},
	{"internal/providers/stripe/combinations", "combinations", "it counts what Stripe limits"},
	{"internal/providers/stripe/reports", "polls", "it keeps when it has asked for reports"},
}

var (
	// statement matches a string that begins as SQL does: a whole statement, or a clause of one.
	statement = regexp.MustCompile(`^\s*\(?(SELECT|INSERT|UPDATE|DELETE|MERGE|WITH|TRUNCATE|LOCK|SET|ALTER|CREATE|DROP|FROM|JOIN|LEFT|CROSS|WHERE|AND|UNION|RETURNING)\s`)
	// table matches a clause that reads or writes a table of weir's. DDL doesn't count: doctor prints it as advice.
	table = regexp.MustCompile(`\b(FROM|JOIN|INTO|UPDATE|USING|TRUNCATE|ONLY)\s+weir\.(\w+)`)
)

// SQL stands where its tables belong, so that one package decides who may change a row, and how.
func TestSQL(t *testing.T) {
	for text, want := range map[string]bool{
		"\nSELECT id\n  FROM weir.items":                         true,
		"UPDATE weir.home SET seen_at = now()":                   true,
		"  LEFT JOIN weir.outbox o ON true":                      true,
		"run weir migrate up":                                    false,
		"SELECT to_regclass('weir.deliveries')":                  false,
		"psql -c 'SELECT FROM weir.items'":                       false,
		"WITH gone AS (DELETE FROM weir.inbox) SELECT FROM gone": true,
	} {
		if got := statement.MatchString(text) && table.MatchString(text); got != want {
			t.Errorf("%q: is SQL with a table of weir's: got %v, want %v", text, got, want)
		}
	}
	for _, p := range packages(t, "./...") {
		name := strings.TrimPrefix(p.ImportPath, module)
		for _, file := range p.GoFiles {
			fset := token.NewFileSet()
			tree, err := parser.ParseFile(fset, filepath.Join(p.Dir, file), nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			ast.Inspect(tree, func(n ast.Node) bool {
				literal, ok := n.(*ast.BasicLit)
				if !ok || literal.Kind != token.STRING {
					return true
				}
				text, err := strconv.Unquote(literal.Value)
				if err != nil {
					t.Fatal(err)
				}
				if !statement.MatchString(text) {
					return true
				}
				if slices.Contains(statementless, name) || within(name, "internal/app/feature") {
					t.Errorf("%v: SQL: call a package that has the statement", fset.Position(n.Pos()))
				} else if found := table.FindStringSubmatch(text); found != nil && !owns(name, found[2]) {
					t.Errorf("%v: SQL on weir.%s: move the statement to the package to which the table belongs", fset.Position(n.Pos()), found[2])
				}
				return true
			})
		}
	}
}

// owns reports whether the SQL of a package may name a table.
func owns(name, table string) bool {
	for _, owner := range owners {
		if within(name, owner.name) && (owner.of == "" || owner.of == table) {
			return true
		}
	}
	return false
}
