package runbook

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	_ "github.com/weir-relay/weir" // the whole program, whose packages declare the kinds
	"github.com/weir-relay/weir/internal/delivery/problem"
)

//go:generate go test . -update

var update = flag.Bool("update", false, "write docs/reference/problems.md anew")

const root = "../../.."

const introduction = `# Problems

` + "`weir status`" + ` shows each open problem with its cause and its fix. This page lists the problems' codes under their usual
[severity](../guide/5-watching.md): a *page* needs somebody now, a *ticket* needs somebody in working hours, and
warnings and notes raise no alert. A particular problem may be more or less severe than is usual for its code. "Money"
means that usage stays unbilled until somebody acts. Words in italics are the console's buttons for the problem.

<!-- go generate ./internal/lab/runbook -->
`

// The reference has every kind of the catalogue, and the runbook no steps for a family that is gone.
func TestReferenceIsCurrent(t *testing.T) {
	sections, err := Sections(root)
	if err != nil {
		t.Fatal(err)
	}
	want := introduction
	for _, severity := range []problem.Severity{problem.Page, problem.Ticket, problem.Warning, problem.Note} {
		want += fmt.Sprintf("\n## Usually a %s\n\n| code, linked to further steps | meaning, and *buttons* |\n| --- | --- |\n", severity)
		for _, k := range problem.Catalogue() {
			if family, _, _ := strings.Cut(k.Code, "."); k.Severity == severity {
				want += row(k, sections[family].Anchor)
			}
		}
	}
	for name := range sections {
		if !strings.HasPrefix(name, "Weir") && !strings.Contains(want, `id="`+name+".") {
			t.Errorf("the runbook has steps for %s, which is no family of problems", name)
		}
	}
	const page = root + "/docs/reference/problems.md"
	if *update {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(page); err != nil || string(got) != want {
		t.Errorf("docs/reference/problems.md is out of date: run go generate ./internal/lab/runbook (%v)", err)
	}
}

// row returns a kind's entry, to which its alerts link. steps is the anchor of its section in the runbook, if any.
func row(k *problem.Kind, steps string) string {
	code := "`" + k.Code + "`"
	if steps != "" {
		code = "[" + code + "](../runbook.md#" + steps + ")"
	}
	meaning := k.Title
	if k.Money {
		meaning += " (money)"
	}
	if k.Worsens != "" {
		meaning += "; " + k.Worsens
	}
	var verbs []string
	for _, a := range k.Answers {
		verbs = append(verbs, a.Verb)
	}
	if verbs != nil {
		meaning += ": *" + strings.Join(verbs, ", ") + "*"
	}
	return fmt.Sprintf("| <a id=%q></a>%s | %s\n", k.Code, code, meaning)
}
