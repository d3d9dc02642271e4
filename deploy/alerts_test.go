// Package deploy has the files that run weir and watch it. Its Go files are only tests, which check them.
package deploy

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/runbook"
	"go.yaml.in/yaml/v3"
)

var (
	used = regexp.MustCompile(`\bweir_(\w+)`)
	// As the packages relay and reconcile declare them.
	inSubsystem = regexp.MustCompile(`Subsystem: "(\w+)", Name: "(\w+)"`)
	declared    = regexp.MustCompile(`(?:[cC]ounter|histogram|Gauge|Series|Value)\("(\w+)",`)
)

// An alert on a metric that doesn't exist never fires, and nothing else says so.
func TestAlertsNameMetrics(t *testing.T) {
	var sources []string
	for _, folder := range []string{"relay", "internal/billing/reconcile", "internal/app/daemon"} {
		found, err := filepath.Glob("../" + folder + "/*.go")
		if err != nil {
			t.Fatal(err)
		}
		sources = append(sources, found...)
	}
	var metrics []string
	for _, source := range sources {
		for _, found := range inSubsystem.FindAllSubmatch(read(t, source), -1) {
			metrics = append(metrics, string(found[1])+"_"+string(found[2]))
		}
		for _, found := range declared.FindAllSubmatch(read(t, source), -1) {
			metrics = append(metrics, string(found[1]))
		}
	}
	if len(metrics) < 20 {
		t.Fatalf("found few metrics in package relay: %v", metrics)
	}
	alerts := used.FindAllSubmatch(read(t, "prometheus/alerts.yml"), -1)
	if len(alerts) < 10 {
		t.Errorf("found few metrics in the alerts: %q", alerts)
	}
	for _, found := range alerts {
		if name := string(found[1]); !slices.Contains(metrics, name) {
			t.Errorf("alerts.yml: there is no metric weir_%s", name)
		}
	}
}

// In a maximum, minimum or sum over all databases, one's health could hide another's failure.
func TestAlertsKeepDatabasesApart(t *testing.T) {
	aboutRelays := []string{"WeirDown", "WeirDatabaseUnserved", "WeirRelayDown"}
	aggregation := regexp.MustCompile(`\b(?:max|min|sum|count)(?: by \([\w, ]*|\()`)
	for name, r := range rules(t) {
		for _, found := range aggregation.FindAllString(r.Expr, -1) {
			if !strings.Contains(found, "database") && !slices.Contains(aboutRelays, name) {
				t.Errorf("%s: want by (…, database, …) in %s", name, r.Expr)
			}
		}
	}
}

// Otherwise staging could hide production's failure, or keep its page quiet.
func TestRulesKeepInstallationsApart(t *testing.T) {
	grouping := regexp.MustCompile(`\b(?:by|on|without|ignoring) ?\([^)]*|\b(?:max|min|sum|avg|count|group|topk) ?\(`)
	for _, r := range allRules(t) {
		expr := strings.Replace(r.Expr, "or on () absent(", "", 1) // no installation is known then
		for _, found := range grouping.FindAllString(expr, -1) {
			if !strings.HasPrefix(found, "by (job, namespace") && !strings.HasPrefix(found, "on (job, namespace") {
				t.Errorf("%s%s: %s…) must begin with job and namespace", r.Alert, r.Record, found)
			}
		}
	}
}

type rule struct {
	Alert, Record, Expr string
	Labels, Annotations map[string]string
}

// allRules returns the alerts and the recording rules.
func allRules(t *testing.T) (all []rule) {
	t.Helper()
	var file struct{ Groups []struct{ Rules []rule } }
	decode(t, "prometheus/alerts.yml", &file)
	for _, g := range file.Groups {
		all = append(all, g.Rules...)
	}
	return all
}

// rules returns the alerts by their names.
func rules(t *testing.T) map[string]rule {
	t.Helper()
	all := map[string]rule{}
	for _, r := range allRules(t) {
		if r.Alert != "" {
			all[r.Alert] = r
		}
	}
	if len(all) < 5 {
		t.Fatalf("found %d alerts only", len(all))
	}
	return all
}

// An alert that can't fire looks like one that needn't.
func TestAlertsFire(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	tests := string(read(t, "prometheus/alerts_test.yml"))
	for name := range rules(t) {
		if !strings.Contains(tests, `ALERTS{alertname="`+name+`",alertstate="firing"}`) {
			t.Errorf("alerts_test.yml has no time at which %s fires", name)
		}
		if !strings.Contains(tests, "{alertname: "+name+",") {
			t.Errorf("alerts_test.yml has no time at which %s doesn't fire", name)
		}
	}
	run(t, "promtool", "check", "config", "--lint-fatal", "prometheus/prometheus.yml")
	run(t, "promtool", "test", "rules", "prometheus/alerts_test.yml")
}

// Each alert links to its section or to its code's entry, and no section is left of an alert that is gone.
func TestRunbookHasEveryAlert(t *testing.T) {
	sections, err := runbook.Sections("..")
	if err != nil {
		t.Fatal(err)
	}
	const docs = "https://github.com/weir-relay/weir/blob/main/docs/"
	for name, r := range rules(t) {
		want := docs + "runbook.md#" + sections[name].Anchor
		if name == "WeirPage" || name == "WeirTicket" {
			want = docs + "reference/problems.md#{{ $labels.code }}"
		}
		if r.Annotations["runbook_url"] != want {
			t.Errorf("%s: want a section in the runbook, and runbook_url: %s", name, want)
		}
		delete(sections, name)
	}
	for name := range sections {
		if strings.HasPrefix(name, "Weir") {
			t.Errorf("the runbook has %s, which is no alert", name)
		}
	}
}

func TestAlertmanager(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	const path = "prometheus/alertmanager.yml"
	alerts, severities := rules(t), map[string]bool{}
	run(t, "amtool", "check-config", path)
	for _, r := range alerts {
		severities[r.Labels["severity"]] = true
	}
	for severity := range severities {
		run(t, "amtool", "config", "routes", "test", "--config.file", path, "--verify.receivers", severity, "severity="+severity)
	}
}

// run runs a program of Prometheus's, which must succeed.
func run(t *testing.T, program string, args ...string) {
	t.Helper()
	if _, err := exec.LookPath(program); err != nil {
		t.Skipf("needs %s: apt-get install prometheus prometheus-alertmanager", program)
	}
	if out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput(); err != nil {
		t.Errorf("%s %s: %v\n%s", program, strings.Join(args, " "), err, out)
	}
}

func decode(t *testing.T, path string, into any) {
	t.Helper()
	if err := yaml.Unmarshal(read(t, path), into); err != nil {
		t.Fatalf("%s: %v", path, err)
	}
}

func read(t *testing.T, path string) []byte {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return text
}
