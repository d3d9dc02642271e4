package archtest

import (
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// mostUp is how many references may lead from a lower file of a package up to a higher one, in the order of its files in which
// the fewest do.
const mostUp = 9

// A package reads from top to bottom: what a file uses stands in files below it, but for a few references. go test -run Layers -v
// prints each package's order, and the references that lead up.
func TestLayers(t *testing.T) {
	pgtest.Long(t) // it checks the types of every package
	exports := map[string]string{}
	for _, p := range packages(t, "-deps", "-export", "./...") { // as go vet has just compiled them
		exports[p.ImportPath] = p.Export
	}
	for _, p := range packages(t, "./...") {
		if len(p.GoFiles) < 3 {
			continue
		}
		name := strings.TrimPrefix(p.ImportPath, module)
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			uses := references(t, p, exports)
			order := layers(uses)
			up := upward(order, uses)
			t.Logf("top to bottom: %s", strings.Join(order, " "))
			if t.Logf("%d up: %s", len(up), strings.Join(up, ", ")); len(up) > mostUp {
				t.Errorf("want at most %d references up, got %d: move what is used by many into a file below them", mostUp, len(up))
			}
		})
	}
}

// graph holds, for each file, what it uses of the other files of its package: names by file.
type graph map[string]map[string][]string

// references resolves what the files of a package use of each other: functions, types, methods, variables and constants.
func references(t *testing.T, p listed, exports map[string]string) graph {
	t.Helper()
	fset := token.NewFileSet()
	var files []*ast.File
	for _, name := range p.GoFiles {
		f, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, f)
	}
	info := &types.Info{Uses: map[*ast.Ident]types.Object{}}
	config := types.Config{Importer: importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })}
	pkg, err := config.Check(p.ImportPath, fset, files, info)
	if err != nil {
		t.Fatal(err)
	}
	file := func(at token.Pos) string { return strings.TrimSuffix(filepath.Base(fset.Position(at).Filename), ".go") }
	uses := graph{}
	for _, f := range files {
		uses[file(f.Pos())] = map[string][]string{}
	}
	for ident, object := range info.Uses {
		_, isMethod := object.(*types.Func)
		if object.Pkg() != pkg || object.Parent() != pkg.Scope() && !isMethod {
			continue
		}
		from, to := file(ident.Pos()), file(object.Pos())
		if from != to && !slices.Contains(uses[from][to], object.Name()) {
			uses[from][to] = append(uses[from][to], object.Name())
		}
	}
	return uses
}

// layers returns the files in an order in which few references lead up: each file moves to its best place until none gains by it.
func layers(uses graph) []string {
	order := slices.Sorted(maps.Keys(uses))
	for moved := true; moved; {
		moved = false
		for _, file := range slices.Clone(order) {
			at := slices.Index(order, file)
			rest := slices.Delete(slices.Clone(order), at, at+1)
			// With file on top, what the others use of it leads up; each file that it sinks below changes that.
			cost := 0
			for _, other := range rest {
				cost += len(uses[other][file])
			}
			costs := []int{cost}
			for _, other := range rest {
				cost += len(uses[file][other]) - len(uses[other][file])
				costs = append(costs, cost)
			}
			if best := slices.Index(costs, slices.Min(costs)); costs[best] < costs[at] {
				order, moved = slices.Insert(rest, best, file), true
			}
		}
	}
	return order
}

// upward names the references that lead from a file to one above it.
func upward(order []string, uses graph) (up []string) {
	for i, file := range order {
		for _, above := range order[:i] {
			for _, name := range uses[file][above] {
				up = append(up, file+" → "+above+"."+name)
			}
		}
	}
	return up
}
