package explain

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Most causes aren't exported, so only the source of package verdict lists them all.
func declaredCauses(t *testing.T) map[verdict.Code]bool {
	paths, err := filepath.Glob("../../billing/invoice/verdict/*.go")
	if err != nil {
		t.Fatal(err)
	}
	declared := map[verdict.Code]bool{}
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			spec, isValue := node.(*ast.ValueSpec)
			if !isValue || spec.Type == nil || types.ExprString(spec.Type) != "Code" {
				continue
			}
			for _, value := range spec.Values {
				declared[causeOf(t, types.ExprString(value))] = true
			}
		}
	}
	return declared
}

func causeOf(t *testing.T, source string) verdict.Code {
	if source == "ledger.Held" {
		return ledger.Held
	}
	code, err := strconv.Unquote(source)
	if err != nil {
		t.Fatalf("a cause is declared as %s: write it as a string, or add it to causeOf", source)
	}
	return verdict.Code(code)
}

func TestEveryCauseIsShown(t *testing.T) {
	declared := declaredCauses(t)
	for code := range declared {
		if _, has := showings[code]; !has {
			t.Errorf("the cause %s is missing in showings: say there how a bill shows it", code)
		}
	}
	for code, shown := range showings {
		if !declared[code] {
			t.Errorf("package invoice has no cause %s", code)
		}
		if worded := position(shown.step) >= 0; worded == (shown.place == inNote) {
			t.Errorf("%s has the step %q: a note needs none, and any other place one with a wording", code, shown.step)
		}
	}
}
