package cli

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/night"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/runbook"
)

// onCall is a person who knows no command but those in the runbook, and those that weir prints.
type onCall struct {
	*cli
	runbook map[string]runbook.Section
}

// reads returns the first command after some words in the section of a family of problems, with its placeholders filled in.
func (p *onCall) reads(family, words string, fill ...string) []string {
	p.t.Helper()
	section := p.runbook[family].Text
	_, rest, _ := strings.Cut(strings.Join(strings.Fields(section), " "), words)
	found := documented.FindStringSubmatch(rest)
	if found == nil {
		p.t.Fatalf("docs/runbook.md: %s has no command after %q", family, words)
	}
	return strings.Fields(strings.NewReplacer(fill...).Replace(found[1]))[1:]
}

// sees runs a command until its output matches, and returns the pattern's last group.
func (p *onCall) sees(command []string, pattern string) string {
	p.t.Helper()
	var found []string
	pgtest.Eventually(p.t, 5*time.Minute, func() error {
		r := p.run(command...)
		if found = regexp.MustCompile(pattern).FindStringSubmatch(r.stdout); found == nil {
			return fmt.Errorf("weir %s: want %s in\n%s%s", command, pattern, r.stdout, r.stderr)
		}
		return nil
	})
	return found[len(found)-1]
}

// does runs a preview, and then the command that it prints.
func (p *onCall) does(command []string, pattern, reason string) {
	p.t.Helper()
	yes := p.sees(command, `(?s)`+pattern+`.*\n  weir ([^\n]* --reason) `)
	if p.run(append(strings.Fields(yes), reason)...).wants(exitOK, "Recorded as operation"); p.t.Failed() {
		p.t.FailNow()
	}
}

// Seven troubles at once are repaired in a shell, by the runbook's words alone. Stripe's ledger then has what it should.
func TestNightInAShell(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	self, err := os.Executable()
	must(err)
	sections, err := runbook.Sections(repository)
	must(err)
	n := night.Begin(t, night.Options{Program: self})
	p := &onCall{newCLI(t, n.Env...), sections}

	p.sees(p.reads("paused", "Do nothing to the items"), `stripe_eu.*can't send: HTTP 5`)
	n.EndOutage()

	p.does(p.reads("reason", "Uncertain usage"), "1 accepted, 1 sent again", "Stripe's sums say which")

	id := p.sees(p.reads("halted", ""), `orders. is blocked by item (\d+)`)
	p.sees(p.reads("halted", "names the item", "ID", id), "Stripe has no such customer")
	requeue := p.reads("halted", "Fix the cause", "ID", id)
	p.sees(requeue, `cause gone\? +No.*no customer cus_new`)
	n.CreateCustomer()
	p.does(requeue, `cause gone\? +Yes`, "the customer exists now")

	reason := p.sees(p.reads("reason", ""), `(\w+): 12 items are quarantined`)
	requeue = p.reads("reason", "A wrong mapping", "REASON", reason)
	p.sees(requeue, `cause gone\? +No.*no feature "search"`)
	n.CorrectMapping()
	p.does(requeue, `cause gone\? +Yes.*cus_mapped +t_mapped +12 +search +78\n`, "search is mapped")

	tenant := p.sees(p.reads("reason", "by reason"), `quarantined +stripe +(\w+) .*customer_not_found`)
	p.does(p.reads("reason", "will never have", "REASON", "customer_not_found", "TENANT", tenant), "Would abandon 3 items", "written off")

	p.sees(p.reads("drift", ""), `cus_import +tokens +3 +43`)
	p.does(p.reads("drift", "Stripe has more"), "cus_import.*surplus of 40", "finance has imported it")

	p.sees(p.reads("held", ""), `seats.*unknown_meter|unknown_meter.*seats`)
	n.MendMeter()

	n.Check()
	p.sees(p.reads("reason", ""), "No item needs you")
}
