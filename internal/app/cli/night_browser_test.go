package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/browser"
	"github.com/weir-relay/weir/internal/lab/night"
	"github.com/weir-relay/weir/internal/lab/runbook"
)

// atBrowser is a person who clicks only what the runbook names, and what the pages then offer.
type atBrowser struct {
	*browser.Tab
	t       *testing.T
	runbook map[string]runbook.Section
	section string // of the problem that they follow
}

func (p *atBrowser) follows(family string) {
	section := p.runbook[family].Text
	p.section = strings.Join(strings.Fields(section), " ")
}

// named returns a label, if the runbook has it in bold.
func (p *atBrowser) named(label string) string {
	p.t.Helper()
	if !strings.Contains(p.section, "**"+label+"**") {
		p.t.Fatalf("docs/runbook.md doesn't name %q in: %s", label, p.section)
	}
	return label
}

func (p *atBrowser) confirms(button, reason, result string) {
	p.t.Helper()
	p.Fill("Why", reason)
	p.Click(button)
	p.Wait(result)
}

// poses takes a picture for the documentation, if make screenshots asks for it.
func (p *atBrowser) poses(name string, width int64, theme string) {
	if folder := os.Getenv("WEIR_TEST_SHOTS"); folder != "" {
		p.Look(width, theme)
		p.Picture(filepath.Join(folder, name+".png"))
		p.Look(1440, "light")
	}
}

// Seven troubles at once are repaired in the console of the relay itself, by the runbook's words alone. The session outlasts
// the relay's restarts. Stripe's ledger then has what it should.
func TestNightInABrowser(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	t.Parallel()
	self := plain(t)
	sections, err := runbook.Sections(repository)
	must(err)
	address, token := "127.0.0.1:"+freePort(t), strings.Repeat("night", 7)
	var chromium browser.Browser
	t.Cleanup(chromium.Close)
	p := &atBrowser{Tab: chromium.Tab(t, "http://"+address+"/"), t: t, runbook: sections}
	n := night.Begin(t, night.Options{Program: self, Env: []string{
		"WEIR_HTTP_CONSOLE_LISTEN=" + address, "WEIR_HTTP_CONSOLE_USERS=ada operate " + token, "WEIR_HTTP_CONSOLE_QUERY_TIMEOUT=1m",
		"WEIR_HOME=production",
	}})
	p.Open("http://" + address + "/")
	p.Fill("Token", token)
	p.Click("Sign in")
	p.Wait("things need you", "stripe_eu can't send")
	p.poses("overview", 1440, "light")
	p.poses("overview-dark", 1440, "dark")

	p.follows("paused")
	p.Click(p.named("Lanes"))
	p.Click("stripe_eu")
	p.Wait("stripe_eu can't send", "It keeps trying")
	n.EndOutage()

	p.follows("reason")
	p.Click(p.named("Queue"))
	p.poses("queue", 1440, "light")
	p.ClickBeside("lost/1", "")
	p.Wait("is uncertain")
	p.poses("item-phone", 390, "dark")
	p.Click("Queue")
	p.Fill("State", "uncertain")
	p.Click("Show")
	p.Click(p.named("Preview: recover") + " all")
	p.confirms("Recover 2 items", "Stripe's sums say which", "accepted 1, pending 1")

	p.follows("halted")
	requeue := func(gone string) {
		p.Click(p.named("Overview"))
		p.ClickBeside("orders is blocked", "Open item")
		p.Wait("Stripe has no such customer")
		p.Click(p.named("Preview: requeue"))
		p.Wait("Is the cause gone? " + gone)
	}
	requeue("No")
	n.CreateCustomer()
	requeue("Yes")
	p.confirms("Requeue 1 item", "the customer exists now", "1 item requeued.")

	p.follows("reason")
	p.Click(p.named("Queue"))
	p.Wait("Add the feature to the mapping")
	n.CorrectMapping()
	p.ClickBeside("feature_unmapped", p.named("Preview: requeue"))
	p.Wait("This would requeue 12 items and bill 78 search.", "Is the cause gone? Yes")
	p.poses("preview", 1440, "light")
	p.confirms("Requeue 12 items", "search is mapped", "12 items requeued.")

	p.Click("Queue")
	p.Fill("Reason", "customer_not_found")
	p.Fill("Tenant", "t_gone")
	p.Click("Show")
	p.Click(p.named("Preview: abandon"))
	p.confirms("Abandon 3 items", "written off", "3 items abandoned.")

	p.follows("drift")
	p.Click(p.named("Reconcile"))
	p.Click(p.named("Preview: acknowledge") + " 40")
	p.Wait("cus_import", "weir has sent 3 Stripe has 43")
	p.confirms("Acknowledge", "finance has imported it", "The difference is acknowledged.")

	p.follows("held")
	p.Click(p.named("Usage"))
	p.Wait("seats", "unknown_meter")
	n.MendMeter()

	n.Check()
	p.Click("Record")
	p.Wait("5 actions", "19 asked for, 19 done, 0 skipped")
	p.Click("Overview")
	p.Wait("Nothing needs you.")
}
