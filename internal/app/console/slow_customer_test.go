package console

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// slowItems makes a customer's items take as long as millions would, until release. Reading them needs this table.
func (s *stripeSite) slowItems() (release func()) { return s.block(`LOCK weir.operations`) }

// newSlowSite returns a site whose pages give up early, and whose jobs wait a minute for a lock.
func newSlowSite(t *testing.T) *stripeSite {
	s := newStripeSite(t, "http.console.query_timeout=6s")
	s.console.Jobs.Brief = 2 * time.Second
	begins := s.billed()
	s.db.Exec(t, `INSERT INTO weir.buckets (exporter, mode, meter, customer, hour, events, value)
		VALUES ('stripe', 'test', 'tokens', 'cus_Qa81', $1, 3, 4321)`, begins.Add(8*time.Hour))
	return s
}

func TestSlowCustomersPageShowsWhatIsKnownAndThenAll(t *testing.T) {
	pgtest.Long(t)
	s := newSlowSite(t)
	release := s.slowItems()
	s.comesToShow("/customer?q=in_1PqX", "These figures are incomplete.", "4,321").is(http.StatusOK).
		has("is still being read", "Used not known yet", "On the invoice in_1PqX 15").
		lacks("exactly what was used", "Export", "Download")

	// Actions keep their room, however many such pages are open.
	for _, name := range []string{"acme", "acme-labs"} {
		s.get("/search?q=" + name).is(http.StatusOK).has("is still being read")
	}
	s.get("/customer?q=cus_Qa81").has("begins when one of them has ended")
	if n := s.console.Jobs.CountRunning(""); n >= web.MaxJobs-1 {
		t.Errorf("%d jobs run", n)
	}
	s.get("/customer.json?q=cus_Qa81").is(http.StatusServiceUnavailable)

	release()
	s.comesToShow("/customer?q=in_1PqX", "differs from what was used", "These figures are as of").lacks("incomplete")
	s.comesToShow("/customer?q=cus_Qa81", "differs from what was used")
}

func TestDownloadWaitsForASlowReport(t *testing.T) {
	pgtest.Long(t)
	s := newSlowSite(t)
	want := s.get("/events.csv?q=in_1PqX&meter=seats").is(http.StatusOK).HTML
	release := s.slowItems()
	go func() {
		defer release()
		for tick := time.Tick(10 * time.Millisecond); s.console.Jobs.CountRunning("") == 0 && t.Context().Err() == nil; {
			<-tick
		}
	}()
	answer := s.open(http.MethodGet, "/events.csv?q=in_1PqX&meter=seats")
	defer answer.Body.Close()
	got, err := io.ReadAll(answer.Body)
	if err != nil || string(got) != want || !strings.Contains(want, ",seats,,15\n") {
		t.Errorf("got %s (%v), want %s", got, err, want)
	}
}

// A statement that times out in one of several databases doesn't leave that database out.
func TestStatementTimeoutEndsNoCustomersPage(t *testing.T) {
	pgtest.Long(t)
	eu, us := pgtest.Migrated(t), pgtest.Migrated(t)
	list := fmt.Sprintf("databases:\n  eu: {url: %q}\n  us: {url: %q}\n", eu.URL(), us.URL())
	s := siteOn(t, "", list, "lanes.stripe.type=null", "http.console.query_timeout=1s")
	s.console.Jobs.Brief = 8 * time.Second
	for _, db := range []*pgtest.DB{eu, us} {
		db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
			VALUES ('t', current_database(), 'test', '1', '{"customer": "cus_1", "meter": "m", "value": 4, "timestamp": 1773150000}')`)
	}
	release := (&stripeSite{site: &site{t: t, db: us}}).slowItems()
	s.get("/customer?q=cus_1").is(http.StatusOK).has("is still being read").lacks("timeout")
	release()
	s.comesToShow("/customer?q=cus_1", "8 used").lacks("incomplete")
}

func TestSlowCustomersPageInABrowser(t *testing.T) {
	pgtest.Long(t)
	s := newSlowSite(t)
	tab := s.tab()
	release := s.slowItems()
	s.comesToShow("/customer?q=in_1PqX", "These figures are incomplete.")
	s.check(tab, "/customer?q=in_1PqX")
	tab.Open(s.url("/search?q=in_1PqX"))
	tab.Wait("is still being read")
	release()
	tab.Wait("differs from what was used")
}
