package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// environment lists the packages that may read the process's environment.
var environment = map[string]string{
	"internal/app/cli":        "Main hands it to what reads the settings",
	"internal/trial/postgres": "WEIR_POSTGRES_BIN, and what the server's programs inherit",
	"internal/lab/pgtest":     "WEIR_TEST_POSTGRES: go test hands no arguments to the packages it tests",
	"internal/lab/effort":     "WEIR_TEST_FULL: likewise",
	"internal/lab/rabbit":     "WEIR_TEST_RABBITMQ: likewise",
	"examples/saas":           "it is an application",
	"internal/base/connect":   "PGSSLMODE and PGSERVICE: it must see what the driver sees",
	"internal/lab/loopback":   "it leaves alone the hosts that such variables name",
}

// reads are the functions of package os that look at the environment or change it.
var reads = []string{"Getenv", "LookupEnv", "Environ", "ExpandEnv", "Setenv", "Unsetenv", "Clearenv"}

// connecting lists the packages that may connect to Postgres by themselves.
var connecting = map[string]string{
	"examples/saas":                 "it is an application",
	"internal/lab/torture/invoices": "it plays the application, and shares no code with weir",
	"internal/lab/torture/shards":   "it plays the application, and shares no code with weir",
	"internal/lab/torture/year":     "it plays the application, and shares no code with weir",
	"internal/lab/torture/stage":    "it prepares the simulations' databases, and shares no code with weir",
	"internal/base/connect":         "the other packages connect through this one: to the primary, with weir's settings, and without functions that others may have planted",
	"internal/trial/postgres":       "it starts the server, and checks whether that responds",
	"internal/lab/pgtest":           "tests connect like any other program",
	"internal/lab/torture":          "its connections are producers', or break on purpose",
}

// connects are the driver's functions that make a connection.
var connects = []string{"Connect", "ConnectConfig", "ConnectWithOptions", "New", "NewWithConfig", "OpenDB"}

// starting lists the packages that may start goroutines by themselves.
var starting = map[string]string{
	"internal/base/crash":     "the other packages start goroutines through this one, which logs panics",
	"exporter/stripe/sandbox": "it shares nothing with weir",
	"internal/trial/process":  "it runs a relay, and isn't one",
	"internal/trial/postgres": "the same, for a server",
	"internal/trial/demo":     "the same, for a person who watches",
	"internal/trial/measure":  "the same, for figures",
}

// A panic in any goroutine of a running relay is logged.
func TestGoroutinesAreGuarded(t *testing.T) {
	for _, p := range packages(t, "-deps", "./cmd/weir") {
		name, ours := strings.CutPrefix(p.ImportPath, module)
		if !ours || starting[name] != "" {
			continue
		}
		for _, file := range p.GoFiles {
			fset := token.NewFileSet()
			tree, err := parser.ParseFile(fset, filepath.Join(p.Dir, file), nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			ast.Inspect(tree, func(n ast.Node) bool {
				if bare(n) {
					t.Errorf("%v: start goroutines through internal/base/crash, which logs their panics", fset.Position(n.Pos()))
				}
				return true
			})
		}
	}
}

// bare reports whether n may start a goroutine whose panic nobody logs. A callback begins with crash.End, or is another
// package's function.
func bare(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.GoStmt:
		return true
	case *ast.SelectorExpr:
		of, ok := n.X.(*ast.Ident)
		return ok && (of.Name == "sync" && n.Sel.Name == "WaitGroup" || of.Name == "errgroup")
	case *ast.CallExpr:
		called, ok := n.Fun.(*ast.SelectorExpr)
		if !ok || called.Sel.Name != "AfterFunc" {
			return false
		}
		f, ok := n.Args[len(n.Args)-1].(*ast.FuncLit)
		if !ok {
			return false
		}
		first, ok := f.Body.List[0].(*ast.DeferStmt)
		if !ok {
			return true
		}
		end, ok := first.Call.Fun.(*ast.SelectorExpr)
		return !ok || end.Sel.Name != "End"
	}
	return false
}

// What a package does depends on its arguments, not on the environment, and importing it has no effect.
func TestSource(t *testing.T) {
	for _, p := range packages(t, "./...") {
		name := strings.TrimPrefix(p.ImportPath, module)
		for _, file := range p.GoFiles {
			fset := token.NewFileSet()
			tree, err := parser.ParseFile(fset, filepath.Join(p.Dir, file), nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			ast.Inspect(tree, func(n ast.Node) bool {
				switch n := n.(type) {
				case *ast.FuncDecl:
					if n.Recv == nil && n.Name.Name == "init" {
						t.Errorf("%v: init(): importing a package does nothing", fset.Position(n.Pos()))
					}
				case *ast.SelectorExpr:
					of, ok := n.X.(*ast.Ident)
					if ok && of.Name == "os" && slices.Contains(reads, n.Sel.Name) && environment[name] == "" {
						t.Errorf("%v: os.%s: take the value as an argument; only internal/app/cli reads the environment", fset.Position(n.Pos()), n.Sel.Name)
					}
					driver := ok && slices.Contains([]string{"pgx", "pgconn", "pgxpool", "stdlib"}, of.Name)
					if driver && slices.Contains(connects, n.Sel.Name) && connecting[name] == "" {
						t.Errorf("%v: %s.%s: connect through internal/base/connect", fset.Position(n.Pos()), of.Name, n.Sel.Name)
					}
				}
				return true
			})
		}
	}
}
