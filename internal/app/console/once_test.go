package console

import (
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
)

const confirmedBefore = "This click changed nothing."

// confirmation previews a decision, and returns the form that confirms it.
func (s *site) confirmation(path, of string) []any {
	s.t.Helper()
	token := s.post(path, "of", of).find(`name="token" value="([^"]*)"`)
	return []any{"of", of, "token", token, "reason", "maintenance"}
}

func TestReloadingAPauseChangesNothing(t *testing.T) {
	s := newStripeSite(t)
	other := siteOn(t, s.db.URL(), "", "lanes.stripe.type=null") // behind the same address, or after a restart
	var earlier [][]any
	for range 4 {
		pause := s.confirmation("/decisions", "do=pause&lane=stripe")
		s.post("/decisions", pause...).has("Done.")
		s.post("/decisions", pause...).has(confirmedBefore)
		resume := other.confirmation("/decisions", "do=resume&lane=stripe")
		other.post("/decisions", resume...).has("Done.")

		earlier = append(earlier, pause, resume)
		for _, form := range earlier {
			s.post("/decisions", form...).has(confirmedBefore)
			other.post("/decisions", form...).has(confirmedBefore)
		}
		s.counts(0, "weir.lane_controls WHERE paused_at IS NOT NULL")
		s.counts(len(earlier), "weir.acts")
	}
}

// Two people have the same preview. The second confirms when the first one's pause has ended.
func TestLateConfirmationDoesNotSayDone(t *testing.T) {
	s := newStripeSite(t)
	first := s.confirmation("/decisions", "do=pause&lane=stripe")
	second := s.confirmation("/decisions", "do=pause&lane=stripe")
	s.post("/decisions", first...).has("Done.")
	s.post("/decisions", s.confirmation("/decisions", "do=resume&lane=stripe")...).has("Done.")
	s.db.Exec(t, `UPDATE weir.acts SET actor = 'ada'`)

	late := s.post("/decisions", second...).has(confirmedBefore).lacks("is done", "1 done", "Done.")
	late.find(`(ada confirmed it first, .*\d\d:\d\d)`)
	s.get(late.find(`href="[^"]*(/controls)">see the current state`)).has("Nobody has paused a lane.")
}

func TestTwoConsolesConfirmAtOnce(t *testing.T) {
	s := newStripeSite(t)
	other := siteOn(t, s.db.URL(), "", "lanes.stripe.type=null")
	pause := s.confirmation("/decisions", "do=pause&lane=stripe")
	answers := make([]string, 4)
	var clicks sync.WaitGroup
	for i, console := range []*site{s.site, other, s.site, other} {
		clicks.Go(func() { answers[i] = console.post("/decisions", pause...).Text })
	}
	clicks.Wait()
	all := strings.Join(answers, "\n")
	if strings.Count(all, "Done.") != 1 || strings.Count(all, confirmedBefore) != 3 {
		t.Errorf("want one that has done it, and three that say so:\n%s", all)
	}
	s.counts(1, "weir.acts")
}

func TestPauseCountsOnceInEachDatabase(t *testing.T) {
	s, _, _ := newSites(t, "")
	const path = "/db/us/decisions"
	pause := s.confirmation(path, "do=pause&lane=stripe")
	s.post(path, pause...).has("Done.")
	s.post(path, s.confirmation(path, "do=resume&lane=stripe")...).has("Done.")
	if again := s.post(path, pause...).has(confirmedBefore); !strings.HasPrefix(again.Path, "/db/us/operations/") {
		t.Errorf("the earlier result is at %s", again.Path)
	}
	s.get("/db/us/controls").has("Nobody has paused a lane.")
}

// owed stores an invoice line of cus_N that lacks 7 tokens.
func (p *plant) owed(n string) {
	lacking := decimal.NewNullDecimal(decimal.NewFromInt(-7))
	p.line("in_"+n, "cus_"+n, 30, verdict.Result{Status: verdict.Differs, Difference: lacking})
}

func TestWriteOffSaysWhichKindItIs(t *testing.T) {
	for button, kind := range map[string]string{"waived": "waived", "settled by hand": "billed by hand"} {
		p := newPlant(t)
		p.owed("3")
		of := p.get("/queue").find(`name="of" value="([^"]*)">Preview: write off as ` + button)
		p.post("/decisions", "of", of).has("written off: " + kind).lacks("Add --waived")
		p.post("/decisions", p.confirmation("/decisions", of)...).has("Done.", "written off: "+kind)
		var stored bool
		p.ok(p.db.Pool().QueryRow(t.Context(), `SELECT strpos(l::text, $1) > 0 FROM weir.invoice_lines l`,
			strings.ReplaceAll(kind, " ", "_")).Scan(&stored))
		if !stored {
			t.Errorf("the line doesn't keep that it was %s", kind)
		}
	}
}

func TestAddressesOfFormsLeadBack(t *testing.T) {
	s := newStripeSite(t)
	for path, want := range map[string]string{
		"/decisions": "/queue", "/decisions?from=queue": "/queue", "/decisions?from=controls": "/controls",
		"/decisions/forgotten?from=controls": "/controls", "/previews": "/queue", "/previews?from=controls": "/controls",
	} {
		if got := s.get(path).is(http.StatusOK).Path; got != want {
			t.Errorf("%s leads to %s, want %s", path, got, want)
		}
	}
}

// Back and Reload ask for the address at which a form has ended.
func TestPreviewAndConfirmationHaveAddresses(t *testing.T) {
	s := newStripeSite(t)
	const pause = "do=pause&lane=stripe"
	preview := s.post("/decisions", "of", pause)
	token := s.get(preview.Path).has("Nothing has changed yet").find(`name="token" value="([^"]*)"`)
	done := s.post("/decisions", "of", pause, "token", token, "reason", "maintenance")
	s.get(done.Path).has("Done.")
	s.get(preview.Path).has("This preview is confirmed already.").lacks("Nothing has changed yet")
	s.counts(1, "weir.acts")
}

// On a phone: a reason outlasts the session, but stays with its decision.
func TestDecisionsInABrowser(t *testing.T) {
	p := newPlant(t)
	tab := p.tab()
	tab.Window(phoneWidth, phoneHeight, "light")
	p.owed("3")
	reason := func(want string) {
		t.Helper()
		tab.Wait("Nothing has changed yet")
		var got string
		if tab.Eval(`document.querySelector("#why").value`, &got); got != want {
			t.Errorf("the reason is %q, want %q", got, want)
		}
	}
	tab.Open(p.url("/controls"))
	tab.Click("Preview: pause")
	tab.Fill("Why", "maintenance")
	p.db.Exec(t, `DELETE FROM weir.sessions`)
	tab.Click("Pause the lane")
	tab.Wait("Your session has ended. Nothing was done.")
	tab.Fill("Token", operatorToken)
	tab.Click("Sign in")
	tab.Wait("Nothing has changed yet.")
	reason("maintenance")
	tab.Click("Pause the lane")
	tab.Wait("Done.")

	p.post("/decisions", p.confirmation("/decisions", "do=resume&lane=stripe")...).has("Done.")
	tab.Until(`(setTimeout(() => history.back()), true)`)
	tab.Wait("This preview is confirmed already.")

	tab.Open(p.url("/controls"))
	tab.Click("Preview: pause")
	reason("")
	tab.Open(p.url("/queue"))
	shoot(tab, "write-off-buttons")
	tab.Click("Preview: write off as waived")
	reason("")
	shoot(tab, "write-off")
}
