package settle_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// mutants each replace a condition with a constant. The usual number of stories must notice that.
var mutants = []struct {
	file, condition string
	becomes         bool
	noticed         string
}{
	{"bound.go", "open.AddsAtMost(units).LessThanOrEqual(decimal.Min(own.Adds(free.Add(units)), cost))", true, "overcharged"},
	{"bound.go", "open.AddsAtMost(s.Fits).LessThanOrEqual(owed)", true, "overcharged"},
	{"decide.go", "s.policy.ChoiceFor(s.debt.Cause) == Carry", true, "overcharged"},
	{"decide.go", "s.owed.Add(s.waived).GreaterThanOrEqual(s.debt.Shifted)", true, "the policy writes off -"},
	{"decide.go", "total.LessThanOrEqual(s.policy.Limit.Decimal)", true, "the policy writes off"},
	{"decide.go", "!s.policy.Carry || amount.IsZero()", true, "an open line had the same price"},
	{"remainder.go", "total.LessThanOrEqual(d.Remainder)", true, "more than a remainder"},
	{"remainder.go", "small || onLastDay(since, line.End)", true, "more than a remainder"},
	{"remainder.go", "small || onLastDay(since, line.End)", false, "false alarm"},
	{"history.go", "p.known || before.Kind == ActiveTerm", false, "false alarm"},
	{"history.go", "s.Trial.Has(u.At)", true, "unbalanced"},
	{"period.go", "slices.ContainsFunc(c.Windows, among)", false, "overcharged"},
}

// One program has all mutants, and its environment chooses one.
func TestMutants(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	dir := t.TempDir()
	sources := map[string]string{"mutant.go": `package settle
		import "os"
		var mutant = os.Getenv("MUTANT")
		func mutate(n string, real, wrong bool) bool { return n == mutant && wrong || n != mutant && real }`}
	for i, m := range mutants {
		if sources[m.file] == "" {
			text, err := os.ReadFile(m.file)
			must(err)
			sources[m.file] = string(text)
		}
		if strings.Count(sources[m.file], m.condition) != 1 {
			t.Fatalf("%s doesn't have %s exactly once", m.file, m.condition)
		}
		mutated := fmt.Sprintf(`mutate("%d", %s, %t)`, i, m.condition, m.becomes)
		sources[m.file] = strings.Replace(sources[m.file], m.condition, mutated, 1)
	}
	replace := map[string]string{}
	for name, text := range sources {
		replace[name] = filepath.Join(dir, name)
		must(os.WriteFile(replace[name], []byte(text), 0o600))
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	must(err)
	must(os.WriteFile(filepath.Join(dir, "overlay"), overlay, 0o600))
	program := filepath.Join(dir, "stories")
	build := exec.Command("go", "test", "-c", "-vet=off", "-overlay", filepath.Join(dir, "overlay"), "-o", program)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for i, m := range mutants {
		run := exec.Command(program, "-test.run=TestStories")
		run.Env = append(run.Environ(), fmt.Sprint("MUTANT=", i))
		if out, _ := run.CombinedOutput(); !strings.Contains(string(out), m.noticed) {
			t.Errorf("with %s as %t, want %q: %.500s", m.condition, m.becomes, m.noticed, out)
		}
	}
}
