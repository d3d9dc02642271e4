package deploy

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/runbook"
)

func codes(t *testing.T) []string {
	t.Helper()
	all, err := runbook.Codes("..")
	if err != nil || !slices.Contains(all, "tables.") || !slices.Contains(all, "job.overdue") {
		t.Fatalf("found the codes %v: %v", all, err)
	}
	return all
}

// exemption is a line of WeirProblem that leaves codes to other alerts, while one of those is active.
var exemption = regexp.MustCompile(`^unless \(weir:problems\{code=~"[^"]+"\} and on \(database\) weir:alerts\{alertname=~"[\w|]+"\}\)\n$`)

// WeirProblem takes every failing problem, and leaves none out by its code alone. The runbook lists each code.
func TestEveryFailingCodeHasAnAlertAndSteps(t *testing.T) {
	takesAll := func(r rule) bool {
		return r.Record == "weir:problems" && strings.Contains(r.Expr, ` weir_problems{level="fail"}`+"\n")
	}
	expr := rules(t)["WeirProblem"].Expr
	if !slices.ContainsFunc(allRules(t), takesAll) || !strings.HasPrefix(expr, "weir:problems\n") {
		t.Error("WeirProblem must begin with all failing problems")
	}
	for line := range strings.Lines(expr) {
		if strings.Contains(line, "{code") && !exemption.MatchString(line) {
			t.Errorf("WeirProblem leaves out codes that no other alert may report: %s", line)
		}
	}
	list := string(read(t, "../docs/runbook.md"))
	for _, code := range codes(t) {
		kind, _, _ := strings.Cut(code, ".")
		if !strings.Contains(list, "`"+code+"`") && !strings.Contains(list, "`"+kind+".*`") {
			t.Errorf("docs/runbook.md has no steps for %s: see internal/lab/runbook", code)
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

func TestNothingSilencesUncertainItemsOrTheDisk(t *testing.T) {
	all := rules(t)
	for _, name := range []string{"WeirUncertain", "WeirSlotRetainsLog", "WeirSlotForgotten", "WeirSlotAtRisk", "WeirCheckpointStuck"} {
		if expr := all[name].Expr; expr == "" || strings.Contains(expr, "unless") {
			t.Errorf("%s: %q", name, expr)
		}
	}
}

// Prometheus itself shows that each failing code, in a database of its own, fires an alert without any other metric.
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
      - {expr: 'weir_problems unless on (database) ALERTS{alertstate="firing"}', eval_time: 20m}
    input_series:
`, alerts)
	for _, code := range append(codes(t), "added.later") {
		text = fmt.Appendf(text, "      - {series: 'weir_problems{database=%[1]q,code=%[1]q,level=\"fail\"}', values: 1x20}\n", code)
	}
	path := filepath.Join(t.TempDir(), "codes.yml")
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	run(t, "promtool", "test", "rules", path)
}
