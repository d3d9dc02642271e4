package console

import (
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// newSites returns a console on the databases eu and us, and on more entries of the list.
func newSites(t *testing.T, more string) (s *site, eu, us *pgtest.DB) {
	eu, us = pgtest.Migrated(t), pgtest.Migrated(t)
	s = siteOn(t, "", fmt.Sprintf("databases:\n  eu: {url: %q}\n  us: {url: %q}\n%s", eu.URL(), us.URL(), more), "lanes.stripe.type=null")
	for db, tenants := range map[*pgtest.DB][]string{eu: {"both"}, us: {"both", "texan"}} {
		db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, quarantine_reason, payload)
			SELECT t, 'a', 'test', '1', 'unknown_meter', jsonb_build_object('meter', 'm', 'customer', 'cus_' || t, 'value', '1') FROM unnest($1::text[]) t`, tenants)
	}
	return s, eu, us
}

const stoppedEntry = "  down: {url: 'postgres://weir@127.0.0.1:1/app'}\n"

func (s *site) comesToShow(path string, texts ...string) (p *response) {
	s.t.Helper()
	pgtest.Eventually(s.t, time.Minute, func() error {
		p = s.get(path)
		for _, text := range texts {
			if !strings.Contains(p.Text, text) {
				return fmt.Errorf("want %q in %s", text, p.Text)
			}
		}
		return nil
	})
	return p
}

// The mute database never answers, and the console's patience is 20 minutes here.
func TestFirstPageWaitsForNoDatabase(t *testing.T) {
	mute, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer mute.Close()
	s, _, _ := newSites(t, stoppedEntry+fmt.Sprintf("  mute: {url: 'postgres://weir@%s/app?connect_timeout=3600'}\n", mute.Addr()))
	s.comesToShow("/", "1 of 4 databases can't be read. 2 databases need you. 1 database hasn't answered yet.").
		has("down It can't be read.", "mute It hasn't answered yet.", "Not billed until you act —")
	s.get("/db/us/queue").is(http.StatusOK).has("texan")
	s.get("/db/down/").is(http.StatusServiceUnavailable).has("databases.down.url", "All databases")
}

func TestEachDatabaseHasItsPagesBehindOneSignIn(t *testing.T) {
	s, _, _ := newSites(t, "")
	s.comesToShow("/", "2 databases need you.", "Not billed until you act 3")
	for _, page := range (&Console{Site: &web.Site{}, features: withPages}).routes() {
		path := "/db/us" + strings.NewReplacer("{$}", "", "{", "", "}", "").Replace(page.Pattern)
		s.as().get(path).is(http.StatusForbidden).has("Sign in")
		if p := s.get(path); p.Status >= 500 || strings.Contains(p.HTML, prefixMark) {
			t.Errorf("%s: status %d: %s", path, p.Status, p.HTML)
		}
	}
	s.get("/db/asia/").is(http.StatusNotFound).has("lists eu, us")
	s.get("/queue").is(http.StatusNotFound)
	s.post("/previews", "of", "act=abandon&id=1").is(http.StatusNotFound)

	preview := s.post("/db/us/previews", "of", "act=abandon&id=1").has("weir --database us abandon --yes").Path
	s.post(strings.Replace(preview, "/us/", "/eu/", 1), "reason", "a test").is(http.StatusNotFound)
	s.reader().post(preview, "reason", "a test").is(http.StatusForbidden)
	s.post(preview, "reason", "a test").has("1 item abandoned.")
	s.get("/db/eu/operations").is(http.StatusOK).lacks("a test")
}

func TestSearchFindsWhicheverDatabaseHasIt(t *testing.T) {
	s, _, _ := newSites(t, "")
	for q, want := range map[string]string{"texan": "/db/us/items?q=texan", "cus_texan": "/db/us/items?q=cus_texan", "2": "/db/us/items/2"} {
		if got := s.get("/items?q=" + q).is(http.StatusOK).Path; got != want {
			t.Errorf("%s: got %s, want %s", q, got, want)
		}
	}
	s.get("/items?q=both").has("2 databases have both.", "eu 1 item", "us 1 item")
	s.get("/items?q=1").has("eu item 1", "us item 1")
	s.get("/items?q=nobody").has("No database has nobody.")

	s, _, _ = newSites(t, stoppedEntry)
	s.get("/items?q=texan").has("1 database has texan.", "Not searched", "down can't be read.")
	s.get("/items?q=nobody").has("No database has nobody so far.")
}

func TestSeveralDatabasesKeepNoConnectionWhenNobodyLooks(t *testing.T) {
	pgtest.Long(t)
	s, eu, us := newSites(t, "")
	s.post("/db/eu/previews", "of", "act=abandon&id=1").is(http.StatusOK)
	eu.Pool().Close()
	pgtest.Eventually(t, time.Minute, func() bool {
		var n int
		return us.Pool().QueryRow(t.Context(), `SELECT count(*) FROM pg_stat_activity WHERE datname = $1 AND backend_type = 'client backend'`, eu.Name()).Scan(&n) == nil && n == 0
	})
}

func TestSeveralDatabasesInABrowser(t *testing.T) {
	more := stoppedEntry
	for i := range 55 {
		more += fmt.Sprintf("  shard_%02d: {url: 'postgres://weir@127.0.0.1:1/app%d'}\n", i, i)
	}
	many, _, _ := newSites(t, more)
	tab := many.tab()
	many.comesToShow("/", "56 of 58 databases can't be read.", "8 more")
	many.check(tab, "/")

	s, _, us := newSites(t, stoppedEntry)
	tab = s.tab()
	tab.Open(s.url("/"))
	tab.Wait("2 databases need you.")
	us.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, quarantine_reason, payload)
		SELECT 'later', n::text, mode, '1', quarantine_reason, payload FROM weir.outbox, generate_series(1, 3) n WHERE id = 1`)
	tab.Until(`document.querySelector("#db-us [data-l='Not billed']")?.textContent === "5 items"`)
	s.check(tab, "/?")
	s.check(tab, "/items?q=both")
	s.check(tab, "/db/us/queue")
	tab.Click("eu")
	tab.Until(`location.pathname.endsWith("/db/eu/queue")`)
	tab.Fill("Find items", "texan")
	tab.Click("Search")
	tab.Wait("The figures for texan are incomplete.")
	tab.Open(s.url("/items?q=texan"))
	tab.Wait("1 database has texan.")
	tab.Click("us")
	tab.Wait("1 item matches.")
	tab.Click("Sign out")
	tab.Wait("Sign in to weir.")
}
