package main

import (
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// runChanged runs the long tests in the files that have changed, except for those that the list has run. The packages
// with the latest changes go first. When ctx ends, it stops, and names the tests that it has left out. That is no failure.
func runChanged(ctx context.Context, r *report, c changes, listed []entry, parallel int, args []string) error {
	if c.unknown != nil {
		fmt.Fprintf(r.out, "No tests of changed files have run: %v. Clone with the whole history.\n", c.unknown)
		return nil
	}
	var changed []entry
	long := map[string]map[string][]string{} // by folder and file
	for _, file := range c.files {
		if !strings.HasSuffix(file, "_test.go") || strings.Contains("/"+file, "/testdata/") {
			continue
		}
		folder := path.Dir(file)
		if folder != "." {
			folder = "./" + folder
		}
		if long[folder] == nil {
			var err error
			if long[folder], err = longTests(filepath.Join(r.module, folder)); err != nil {
				return err
			}
		}
		for _, name := range long[folder][path.Base(file)] {
			switch {
			case slices.ContainsFunc(listed, func(e entry) bool { return e.folder == folder && e.name == name }):
			case inOtherModule(r.module, folder):
				fmt.Fprintf(r.out, "LEFT OUT, since it is in another module: %s %s\n", folder, name)
			default:
				changed = append(changed, entry{folder: folder, name: name})
			}
		}
	}
	tests, err := runSelections(ctx, r, selections(changed), parallel, args)
	if ctx.Err() != nil {
		r.printLeftOut(tests)
	}
	if err == nil && slices.ContainsFunc(r.results, func(e result) bool { return e.Action == "fail" }) {
		return errors.New("a test has failed before the time ran out")
	}
	return err
}

func inOtherModule(module, folder string) bool {
	for folder = path.Clean(folder); folder != "."; folder = path.Dir(folder) {
		if _, err := os.Stat(filepath.Join(module, folder, "go.mod")); err == nil {
			return true
		}
	}
	return false
}

// skipsIfShort has the calls by which a test leaves the short run.
var skipsIfShort = []string{"pgtest.Long", "pgtest.LongCore", "testing.Short"}

// longTests returns the long tests of a folder by the name of their file. A test is long if it makes one of the calls in
// skipsIfShort, itself or through the folder's helpers.
func longTests(folder string) (map[string][]string, error) {
	files, err := filepath.Glob(filepath.Join(folder, "*_test.go"))
	if err != nil {
		return nil, err
	}
	tests := map[string][]string{}
	callers := map[string][]string{} // by the name of a function or a method
	for _, file := range files {
		source, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		for _, declaration := range source.Decls {
			f, ok := declaration.(*ast.FuncDecl)
			if !ok {
				continue
			}
			name := f.Name.Name
			if f.Recv != nil {
				name = "." + name
			}
			if strings.HasPrefix(name, "Test") && name != "TestMain" {
				tests[filepath.Base(file)] = append(tests[filepath.Base(file)], name)
			}
			for _, called := range calls(f) {
				callers[called] = append(callers[called], name)
			}
		}
	}
	long := map[string]bool{}
	for next := slices.Clone(skipsIfShort); len(next) > 0; next = next[1:] {
		if !long[next[0]] {
			long[next[0]] = true
			next = append(next, callers[next[0]]...)
		}
	}
	for file, names := range tests {
		tests[file] = slices.DeleteFunc(names, func(name string) bool { return !long[name] })
	}
	return tests, nil
}

// calls returns the names of what a function calls. Without types, x.f may be a package's function or a method, so it
// appears as both "x.f" and ".f".
func calls(f *ast.FuncDecl) (names []string) {
	for node := range ast.Preorder(f) {
		call, ok := node.(*ast.CallExpr)
		if !ok {
			continue
		}
		switch called := call.Fun.(type) {
		case *ast.Ident:
			names = append(names, called.Name)
		case *ast.SelectorExpr:
			names = append(names, "."+called.Sel.Name)
			if x, ok := called.X.(*ast.Ident); ok {
				names = append(names, x.Name+"."+called.Sel.Name)
			}
		}
	}
	return names
}
