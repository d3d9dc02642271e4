package deploy

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// listed finds the codes in the reference of problems, which a test keeps current.
var listed = regexp.MustCompile(`(?m)^\| <a id="([^"]+)">`)

func codes(t *testing.T) (all []string) {
	t.Helper()
	for _, found := range listed.FindAllSubmatch(read(t, "../docs/reference/problems.md"), -1) {
		all = append(all, string(found[1]))
	}
	if len(all) < 100 {
		t.Fatalf("found only the codes %v", all)
	}
	return all
}

// selected finds what a rule compares codes with: one code, or patterns.
var selected = regexp.MustCompile(`code[!=]~?=?"([^"]+)"`)

// alternative finds each pattern of such a list.
var alternative = regexp.MustCompile(`(?:[^|(]|\([^)]*\))+`)

// A misspelt code would let one cause page twice.
func TestRulesNameCodes(t *testing.T) {
	known := codes(t)
	selections := selected.FindAllSubmatch(read(t, "prometheus/alerts.yml"), -1)
	if len(selections) < 5 {
		t.Fatalf("found few codes in the rules: %q", selections)
	}
	for _, found := range selections {
		for _, pattern := range alternative.FindAllString(string(found[1]), -1) {
			if !slices.ContainsFunc(known, regexp.MustCompile("^"+pattern+"$").MatchString) {
				t.Errorf("alerts.yml: no problem has the code %s", pattern)
			}
		}
	}
}

// A rule that names a missing one would never fire, or never be quiet.
func TestRulesNameRules(t *testing.T) {
	all := allRules(t)
	named := regexp.MustCompile(`Weir\w+|weir:[\w:]+`)
	for _, r := range all {
		for _, name := range named.FindAllString(r.Expr, -1) {
			if !slices.ContainsFunc(all, func(other rule) bool { return other.Alert+other.Record == name }) {
				t.Errorf("%s%s: there is no rule %s", r.Alert, r.Record, name)
			}
		}
	}
}

// Prometheus itself shows that each code, in a database of its own, fires an alert of its severity.
func TestEveryFailingCodeFires(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	alerts, err := filepath.Abs("prometheus/alerts.yml")
	if err != nil {
		t.Fatal(err)
	}
	text := fmt.Appendf(nil, `
rule_files: [%q]
tests:
  - interval: 1m
    promql_expr_test:
      - expr: 'weir_problems{code!~"stopped.*"} unless on (database, severity) ALERTS{alertstate="firing"}'
        eval_time: 15m
    input_series:
      - {series: weir_streaming, values: 1x15}
`, alerts)
	const series = "      - {series: 'weir_problems{database=%q,code=%q,severity=%q}', values: 1x15}\n"
	for _, code := range append(codes(t), "added.later") {
		for _, severity := range []string{"page", "ticket"} {
			text = fmt.Appendf(text, series, code+"/"+severity, code, severity)
		}
	}
	path := filepath.Join(t.TempDir(), "codes.yml")
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	run(t, "promtool", "test", "rules", path)
}

func TestNothingSilencesTheDisk(t *testing.T) {
	if expr := rules(t)["WeirSlotRetainsLog"].Expr; expr == "" || strings.Contains(expr, "unless") {
		t.Errorf("WeirSlotRetainsLog: %q", expr)
	}
}
