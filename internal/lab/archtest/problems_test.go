package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	_ "github.com/weir-relay/weir/internal/app/cli" // it imports every package that declares a kind
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// alsoSettings are the codes that name a setting too.
var alsoSettings = []string{"usage.tables"}

// eachNode visits the syntax of all packages outside the lab, which may name codes as a user would.
func eachNode(t *testing.T, visit func(at token.Position, n ast.Node)) {
	for _, p := range packages(t, "./...") {
		if within(p.ImportPath, module+"internal/lab") {
			continue
		}
		for _, file := range p.GoFiles {
			fset := token.NewFileSet()
			tree, err := parser.ParseFile(fset, filepath.Join(p.Dir, file), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			for n := range ast.Preorder(tree) {
				visit(fset.Position(n.Pos()), n)
			}
		}
	}
}

// stringOf returns the value of a string literal, or "".
func stringOf(n ast.Node) string {
	literal, ok := n.(*ast.BasicLit)
	if !ok || literal.Kind != token.STRING {
		return ""
	}
	text, _ := strconv.Unquote(literal.Value) // the parser has checked it
	return text
}

// codeList matches one code, or several as in the log's attribute "problem".
var codeList = regexp.MustCompile(`^[a-z]+\.[a-z_*]+( [a-z]+\.[a-z_]+)*$`)

// Whoever needs a code refers to its kind, so that the compiler finds every use.
func TestCodesAreWrittenOnce(t *testing.T) {
	written := map[string][]token.Position{}
	eachNode(t, func(at token.Position, n ast.Node) {
		if text := stringOf(n); codeList.MatchString(text) {
			for code := range strings.FieldsSeq(text) {
				written[code] = append(written[code], at)
			}
		}
	})
	for _, k := range problem.Catalogue() {
		if len(written[k.Code]) > 1 && !slices.Contains(alsoSettings, k.Code) {
			t.Errorf("%s is written at %v: outside its declaration, refer to its kind", k.Code, written[k.Code])
		}
	}
	if n := len(problem.Catalogue()); n < 100 {
		t.Errorf("the catalogue has only %d kinds: import the packages that declare the others", n)
	}
}

// onFamily matches a template's test of a problem's family.
var onFamily = regexp.MustCompile(`\b(eq|ne) \$?\w*\.Family\b`)

func TestTemplatesNameNoCode(t *testing.T) {
	var files []string
	for _, p := range packages(t, "./internal/app/...") {
		found, _ := filepath.Glob(filepath.Join(p.Dir, "templates", "*.html")) // the pattern is valid
		files = append(files, found...)
	}
	if len(files) == 0 {
		t.Fatal("found no template")
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if onFamily.Match(text) {
			t.Errorf("%s branches on a problem's family: ask its kind", file)
		}
		for _, k := range problem.Catalogue() {
			if strings.Contains(string(text), strconv.Quote(k.Code)) {
				t.Errorf("%s names the code %s: ask its kind", file, k.Code)
			}
		}
	}
}

// A case gets its code from a kind of the catalogue. Otherwise the reference would lack it.
func TestCasesHaveDeclaredCodes(t *testing.T) {
	is := func(e ast.Expr, name string) bool {
		selector, ok := e.(*ast.SelectorExpr)
		return ok && selector.Sel.Name == name
	}
	ofProblem := func(e ast.Expr, name string) bool {
		return is(e, name) && identIs(e.(*ast.SelectorExpr).X, "problem")
	}
	hasCode := func(e ast.Expr) bool {
		field, ok := e.(*ast.KeyValueExpr)
		return ok && identIs(field.Key, "Code")
	}
	declared := map[ast.Expr]bool{}
	eachNode(t, func(at token.Position, n ast.Node) {
		switch n := n.(type) {
		case *ast.CallExpr:
			if is(n.Fun, "Declare") {
				declared[n.Args[0]] = true
			}
		case *ast.CompositeLit:
			if (ofProblem(n.Type, "Case") || ofProblem(n.Type, "Kind")) && !declared[n] && slices.ContainsFunc(n.Elts, hasCode) {
				t.Errorf("%v: declare a kind, and make the case with its New", at)
			}
		case *ast.AssignStmt:
			if is(n.Lhs[0], "Code") && codeList.MatchString(stringOf(n.Rhs[0])) {
				t.Errorf("%v: declare a kind, and make the case with its New", at)
			}
		}
	})
}

func identIs(e ast.Expr, name string) bool {
	ident, ok := e.(*ast.Ident)
	return ok && ident.Name == name
}
