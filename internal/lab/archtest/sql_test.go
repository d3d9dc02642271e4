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
var statementless = []string{"cmd/weir", "internal/app/cli", "internal/app/admin", "internal/app/daemon", "internal/app/console", "internal/app/lanes", "internal/app/config", "internal/billing/bulk", "internal/app/kit", "internal/app/web", "internal/app/web/charts"}

// owners lists the packages whose SQL may name weir's tables. All others may only read catalogs.
var owners = []struct {
	name string // with what lies below it
	of   string // the only table; "" for all
	why  string
}{
	{"machine", "", "it moves items from state to state"},
	{"internal/delivery/stuckrows", "", "it finds out why the database refuses to change an item, and records that"},
	{"internal/delivery/audit", "", "it compares the two rows of each item, and keeps the progress of shared jobs"},
	{"internal/delivery/lostcommits", "", "it only reads which items are in doubt"},
	{"internal/delivery/control", "", "it keeps the standing holds, and finds their items for package machine"},
	{"internal/delivery/purge", "", "it removes and packs finished items"},
	{"internal/app/doctor", "outbox", "it enqueues an item for a rehearsal, which it rolls back"},
	{"checkpoint", "", "it keeps positions and counts, and counts items"},
	{"internal/billing/reconcile", "", "it compares items with the provider's records"},
	{"internal/billing/invoice", "", "it compares items with the provider's invoices, keeps the results, and enqueues the usage that it carries forward"},
	{"internal/billing/closing", "", "it only reads when invoices close"},
	{"internal/billing/prospect", "", "it only reads whether an invoice awaits some usage"},
	{"internal/billing/failover", "", "it only reads what a failover may have done"},
	{"internal/delivery/retention", "", "it only reads how fast the tables grow"},
	{"internal/delivery/accounts", "deliveries", "it only reads which cancellations Stripe refuses"},
	{"internal/delivery/accounts", "outbox", "likewise"},
	{"internal/delivery/sums/lane", "home", "it reads no sums for a copy that no relay works in"},
	{"internal/delivery/sums/ledger", "", "it only reads what was sent"},
	{"internal/delivery/sums/allowance", "reconcilers", "it counts the requests to a provider"},
	{"internal/delivery/job", "audits", "it keeps the failures of jobs that relays take turns at"},
	{"internal/delivery/control", "lane_controls", "it keeps what people tell all relays about a lane"},
	{"internal/delivery/purpose", "lane_controls", "it reads which lanes bill, in one statement with their types"},
	{"internal/delivery/action", "", "it keeps previews, and records what people have confirmed"},
	{"internal/delivery/inspect", "", "it only reads items, for people"},
	{"internal/delivery/unverified", "", "it records which accepted items Stripe's stream may have dropped"},
	{"internal/delivery/onpurpose", "", "it only reads which open items wait on purpose"},
	{"internal/delivery/home", "", "it finds out which copy of the database this is"},
	{"internal/billing/count", "", "it counts usage, and enqueues an item for each window in the same transaction"},
	{"internal/billing/periods", "", "it keeps the billing periods, and finds the usage that they concern"},
	{"internal/billing/attach", "", "it gives a table its mark and its view, and takes them away"},
	{"internal/billing/ingest", "", "it records the events of requests, and reads their totals"},
	{"internal/delivery/subscription", "", "it moves its cursor, and enqueues the items of the rows in the same transaction"},
	{"internal/app/monitor", "", "it keeps rollups, events and audits, and only reads the other tables"},
	{"internal/app/explain", "", "it only reads, to lead from a customer's usage to its invoice"},
	{"internal/app/event", "", "it finds one event of usage, and enqueues its refund"},
	{"internal/delivery/purpose", "relays", "it only reads the types of the lanes, from there and from weir.home"},
	{"internal/delivery/purpose", "meters", "it only reads which lanes carry usage"},
	{"internal/delivery/due/arrivals", "", "it only reads ids, to tell the lanes where to look"},
	{"relay", "subscriptions", "it only reads when each source of items was last visited"},
	{"relay", "outbox_tables", "likewise"},
	{"relay", "cursors", "likewise"},
	{"relay", "usage", "likewise"},
	{"internal/delivery/takeover", "relays", "it marks the relays that have died"},
	{"internal/billing/bulk/imported", "", "it compares a file with earlier imports, and records its events"},
	{"internal/billing/bulk/imported", "", "it looks for the items of a file in other spellings"},
	{"internal/app/removal", "", "it looks for unsent usage in a schema of any version, and drops that"},
	{"internal/billing/follow", "", "it compares followed tables with the settings, and lists what they have set aside"},
	{"internal/delivery/outboxtable", "", "it applies the settings of outbox tables, and compares them with what is stored"},
	{"internal/billing/payers", "", "it copies the application's view into weir.customers"},
	{"internal/app/sessions", "sessions", "it keeps who is signed in to a console"},
	{"internal/app/rehearsal", "", "it empties and clones test databases"},
	{"internal/billing/unbilled", "", "it adds up unbilled usage, and gives a tenant its customer"},
	{"examples/saas", "", "it is an application"},
	{"migrations", "", "it creates the tables"},
	{"internal/lab", "", "it checks weir from outside, and shares no statement with it"},
	{"internal/trial", "", "it fills and measures a database of its own from outside"},
	{"outbox", "outbox", "it enqueues, and imports nothing of weir's"},
	{"inbox", "inbox", "it records handled messages, and imports nothing of weir's"},
	{"usage", "", "it records what happens, and imports nothing of weir's"},
	{"internal/delivery/stripe/account", "combinations", "it counts what Stripe limits"},
	{"internal/billing/fromstripe/reports", "polls", "it keeps when it has asked for reports"},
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
