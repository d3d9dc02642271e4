package console

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/migrations"
)

func TestPagesInABrowser(t *testing.T) {
	s := newStripeSite(t)
	tab := s.tab()
	s.troubled()
	s.stage(4, "Q8t", "meter_inactive")
	const hostile = `"><script>alert(1)</script> password="x`
	s.db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, quarantine_reason, payload)
		SELECT $1::text, repeat('w', 60) || $1, mode, '1', quarantine_reason, payload || jsonb_build_object('note', $2::text) FROM weir.outbox WHERE id = 2`,
		hostile, "\u202e"+hostile) // the schema itself refuses that mark in a tenant or subject
	s.stage(2, "Lw2", "timestamp_invalid")
	check := func(path string) {
		t.Helper()
		s.check(tab, path)
		tab.Wait("<script>alert(1)</script>")
		tab.Until(`document.scripts.length === 1 && !document.body.innerHTML.includes("\u202e")`)
	}
	check("/queue")
	preview := s.post("/previews", "of", "act=requeue&id=1&id=2&id=3&id=6").Path
	check(preview)
	s.byShell(admin.Abandon, "2")
	check(s.post(preview, "reason", hostile+" \u202e").Path)
	check("/operations")
	check("/items")
	check("/items/6")
	tab.Wait("\ufffd")
	s.check(tab, "/items/1")
	s.check(tab, "/queue?nothing=1")
}

func TestWithoutJavaScript(t *testing.T) {
	s := newStripeSite(t, "http.console.base_path=/")
	tab := s.tab()
	s.stage(3, "a", "meter_inactive")
	s.stage(2, "b", "meter_inactive")
	tab.NoScript()
	tab.Open(s.url("/queue"))
	tab.Until(`!window.htmx`)
	tab.Fill("Tenant", "t_b")
	tab.Click("Show")
	tab.Until(`location.search.includes("tenant=t_b")`)
	tab.Wait("All 2 that match")
	tab.ClickBeside("seats:5", "5")
	tab.Wait("Item 5 is quarantined.")
	tab.Back()
	tab.Wait("All 2 that match")
	tab.Click("Preview: requeue all")
	tab.Fill("Why", "meter reactivated")
	tab.Click("Requeue 2 items")
	tab.Wait("2 items requeued.")
	tab.Fill("Find items", "4")
	tab.Click("Search")
	tab.Wait("Item 4 waits to be sent.")
	s.counts(2, pendingItems)
}

// focusedJS is true if the focus is on an element, shows, and isn't covered.
func focusedJS(selector string) string {
	return fmt.Sprintf(`(e => {
		const box = e.getBoundingClientRect();
		return e.matches(%q) && getComputedStyle(e).outlineWidth === "2px" && e.contains(document.elementFromPoint(box.x + box.width / 2, box.y + box.height / 2));
	})(document.activeElement)`, selector)
}

func TestKeyboardAlone(t *testing.T) {
	s := newStripeSite(t)
	tab := s.tab()
	s.stage(25, "a", "meter_inactive")
	tab.Press("gq")
	tab.Wait("0 ticked")
	tab.Press("a")
	tab.Wait("25 ticked")
	tab.Press("a" + strings.Repeat("j", 25) + "x")
	for id := 2; id <= 25; id++ { // upwards, where the header could cover it
		tab.Press("k")
		tab.Until(focusedJS(fmt.Sprintf(`[href$="/items/%d"]`, id)))
	}
	tab.Press("x")
	tab.Wait(" 2 ticked")
	tab.Press("p")
	tab.Wait("This would requeue 2 items")
	tab.Press("\t\r") // skip to the content
	tab.Until(`location.hash === "#main"`)
	tab.Press("\t\t\t\t")
	tab.Until(focusedJS("button.go"))
	tab.Press("\r") // without a reason
	tab.Until(focusedJS(`#why[aria-invalid][aria-describedby=why-error]`))
	tab.Wait("Not done: write a reason")
	s.counts(0, pendingItems)
	tab.Press("go, keys are off?\t\r")
	tab.Wait("2 items requeued.", "go, keys are off?")
	s.counts(2, pendingItems+` AND id IN (1, 25)`)

	tab.Press("?")
	tab.Until(focusedJS("dialog input"))
	tab.Press(" \x1b")
	tab.Until(`!document.querySelector("dialog").open`)
	tab.Open(s.url("/queue"))
	tab.Press("aj?/")
	tab.Until(`!document.querySelector("[data-row]:checked, dialog[open]") && document.activeElement === document.body`)
}

func (s *site) awaitStreams(want int) {
	s.t.Helper()
	pgtest.Eventually(s.t, time.Minute, func() bool {
		s.console.feeds.mu.Lock()
		defer s.console.feeds.mu.Unlock()
		return s.console.feeds.streams == want
	})
}

func TestLiveUpdatesKeepWhatAPersonDoes(t *testing.T) {
	s := newStripeSite(t)
	tab := s.tab()
	s.troubled()
	tab.Open(s.url("/queue"))
	tab.Press("jx")
	s.stage(3, "a", "meter_inactive")
	tab.Wait("3 new items", "Queue 2 need attention", "1 ticked")
	tab.Until(focusedJS(`[href$="/items/1"]`) + ` && document.querySelectorAll("[data-row]").length === 1`)

	tab.Press("\r")
	tab.Wait("Item 1 is uncertain.")
	tab.Click("2 more attempts")
	tab.Eval(`document.querySelector(".tl summary").focus(); true`, nil)
	tab.Hide(true)
	s.awaitStreams(0)
	s.byShell(admin.RecoverAs("accepted"), "1")
	tab.Hide(false)
	tab.Wait("Item 1 was accepted", "ticket 4412", "Queue 1 need attention")
	tab.Until(`document.activeElement.matches(".tl details[open] > summary")`)
}

func TestOneSwitchTurnsAllTimes(t *testing.T) {
	s := newStripeSite(t)
	tab := s.tab()
	s.hour = time.Date(2026, 11, 30, 22, 0, 0, 0, time.UTC)
	s.stage(1, "a", "timestamp_window")
	tab.Zone("Asia/Tokyo")
	tab.Open(s.url("/queue"))
	tab.Wait("Usage of (UTC)", "30 Nov 22:00")
	tab.Click("UTC")
	tab.Click("Theme")
	tab.Wait("Usage of (Asia/Tokyo)", "1 Dec 07:00")
	tab.Open(s.url("/items/1"))
	s.byShell(admin.Abandon, "1")
	tab.Wait("is abandoned", "used at 1 Dec 07:00 Asia/Tokyo")
	tab.Until(`getComputedStyle(document.body).colorScheme === "dark"`)
	tab.Click("Asia/Tokyo")
	tab.Wait("used at 30 Nov 22:00 UTC")
}

func TestSlowPreviewShowsProgress(t *testing.T) {
	s := newStripeSite(t)
	s.console.Jobs.Brief = 0
	tab := s.tab()
	s.stage(1001, "a", "timestamp_invalid")
	release := s.block(`LOCK weir.previews`)
	tab.Open(s.url("/queue"))
	tab.Click("Preview: abandon 1,001")
	tab.Wait("1,000 so far.")
	release()
	tab.Fill("Why", "test account")
	release = s.pauseAfter(1000)
	tab.Click("Abandon 1,001 items")
	tab.Wait("1,000 of 1,001 items abandoned so far.")
	release()
	tab.Wait("1,001 items abandoned.")
}

func TestPagesSayWhenTheDatabaseIsGone(t *testing.T) {
	pgtest.Long(t)
	server := pgtest.Cluster(t, postgres.Options{})
	if err := migrations.Up(t.Context(), server.URL("postgres")); err != nil {
		t.Fatal(err)
	}
	s := siteOn(t, server.URL("postgres"), "", "database.url="+server.URL("postgres"))
	if _, err := s.admin.Exec(t.Context(), `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, quarantine_reason, payload)
		VALUES ('t', 'a', 'test', '1', 'review', '{}')`); err != nil {
		t.Fatal(err)
	}
	open, late := s.tab(), s.tab()
	open.Open(s.url("/queue"))
	if err := server.ShutDown(); err != nil {
		t.Fatal(err)
	}
	s.check(late, "/queue")
	late.Wait("weir's database can't be reached. Nothing is lost by that.")
	open.Wait("The database has not answered for", "Last answer:")
	open.Until(`!document.querySelector("[name=of]:enabled")`)
	if text := open.Text() + late.Text(); strings.Contains(text, "1 need attention") {
		t.Errorf("a badge shows what isn't known: %s", text)
	}
	for _, violation := range open.Violations() {
		t.Error(violation)
	}
	if err := server.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	late.Wait("1 item isn't billed")
	open.Until(`document.querySelector("#banner").hidden && !document.querySelector("[name=of]:disabled")`)
}

// complaints is a test that keeps its errors.
type complaints struct {
	*testing.T
	said string
}

func (c *complaints) Errorf(format string, args ...any) { c.said += fmt.Sprintf(format, args...) }

// The policy stops a script that has got into a page, and the checks of the other tests can fail.
func TestBrowserFindsFaults(t *testing.T) {
	pgtest.Long(t)
	s := newSite(t)
	var c complaints
	if t.Run("a bad page", func(t *testing.T) {
		c.T = t
		tab := chromium.Tab(&c, s.url("/"))
		tab.Open(s.url("/signin"))
		tab.Eval(`document.querySelector("main").innerHTML += '<img src="/outside" onerror="window.ran = true">';
			new Promise(done => document.querySelector("img").addEventListener("error", () => done(true)))`, nil)
		tab.Until(`!window.ran`)
		c.said += fmt.Sprint(tab.Violations())
	}); c.Skipped() {
		return
	}
	for _, want := range []string{"image-alt", "Content Security Policy", "a request for " + s.server.URL + "/outside"} {
		if !strings.Contains(c.said, want) {
			t.Errorf("want %q in %s", want, c.said)
		}
	}
}
