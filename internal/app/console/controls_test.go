package console

import (
	"net/http"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestOnlyOperatorsPauseALane(t *testing.T) {
	s := newStripeSite(t)
	const pause = "do=pause&lane=stripe"
	s.reader().get("/controls").has("Nobody has paused a lane.").lacks("Replay")
	s.reader().post("/decisions", "of", pause).has("acting needs the role operate")
	token := s.post("/decisions", "of", pause).has("before an invoice closes").find(`name="token" value="([^"]*)"`)
	s.reader().post("/decisions", "of", pause, "token", token, "reason", "maintenance").is(http.StatusForbidden)
	s.counts(0, "weir.lane_controls")
	s.post("/decisions", "of", pause, "token", token, "reason", "maintenance").has("Done.")
	s.get("/controls").has("1 lane is paused by a person.", "maintenance", "Preview: resume")
	s.post("/decisions", "of", pause).has("There is nothing to do.")
}

func TestControlsWithoutCounts(t *testing.T) {
	pgtest.Long(t)
	s := newStripeSite(t, "http.console.query_timeout=1s")
	tx, err := s.db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(t.Context())
	if _, err := tx.Exec(t.Context(), `LOCK TABLE weir.deliveries`); err != nil {
		t.Fatal(err)
	}
	s.get("/controls").has("not counted in time", "Preview: pause")
}

// A search says how far it has looked, and a range of time has no other limit.
func TestSearchByRangeOfTime(t *testing.T) {
	s := newStripeSite(t)
	s.db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, order_key, exporter, mode, mapping_version, payload)
		VALUES ('acme', 'paid/17', 'order-17', 'events', 'test', '1', '{}')`)
	s.db.Exec(t, `SELECT setval(pg_get_serial_sequence('weir.outbox', 'id'), 50000)`)
	s.stage(1, "a", "")
	for _, search := range []string{"q=paid/17", "q=order-17", "subject=paid", "key=order-17"} {
		s.get("/items?" + search).has("Older ones weren't searched.").lacks("No item matches")
		s.get("/items?since=1h&" + search).lists(1)
		s.get("/items?since=2h&until=1h&" + search).has("No item matches.")
	}
	s.get("/items?since=noon").is(http.StatusBadRequest)
}

// With a lane that bills, the menu has all its entries, and must still fit.
func TestControlsInABrowser(t *testing.T) {
	s := newStripeSite(t)
	tab := s.tab()
	s.stage(2, "a", "meter_inactive")
	s.check(tab, "/items")
	s.check(tab, "/controls")
	for _, window := range []int64{320, phoneWidth, 800, 861, 1023, 1024, 1081, 1181} {
		tab.Look(window, "light")
		var box int64
		if tab.Eval(`document.querySelector("#find").offsetWidth`, &box); box < 100 {
			t.Errorf("the search box is %d pixels wide in a window of %d", box, window)
		}
		var width int64
		if tab.Eval(`document.documentElement.scrollWidth`, &width); width > window {
			t.Errorf("the page is %d pixels wide in a window of %d", width, window)
		}
	}
}

// pauseWithUsage has a person pause the lane stripe, in which an item waits whose invoice is far away.
func (s *stripeSite) pauseWithUsage() {
	s.t.Helper()
	s.db.Exec(s.t, `
INSERT INTO weir.relays (owner, version, started_at, lanes) VALUES ('r', '1', now(), '{"stripe": {"type": "stripe"}}');
INSERT INTO weir.edges (tenant_key, at) SELECT 't_a', date_trunc('second', now()) + d * interval '1 day' FROM unnest('{-1,29}'::int[]) d`)
	s.post("/decisions", s.confirmation("/decisions", "do=pause&lane=stripe")...).has("Done.")
	s.stage(1, "a", "")
}

func TestEachPageOfAPauseCanEndIt(t *testing.T) {
	s := newStripeSite(t)
	s.pauseWithUsage()
	s.get("/queue").has("A person has paused a lane").lacks("must be resumed")
	var of string
	for _, path := range []string{"/", "/lanes/stripe", "/queue"} {
		of = s.get(path).find(`name="of" value="([^"]*)">Preview: resume`)
		s.post("/decisions", "of", of).has("End the pause of a lane?", "Lane stripe is paused by oncall")
	}
	s.post("/decisions", s.confirmation("/decisions", of)...).has("Done.")
	s.counts(0, "weir.lane_controls WHERE paused_at IS NOT NULL")
	s.get("/queue").lacks("paused")
}

func TestPauseInABrowser(t *testing.T) {
	s := newStripeSite(t)
	tab := s.tab()
	s.pauseWithUsage()
	for _, path := range []string{"/queue", "/lanes/stripe", "/"} {
		s.check(tab, path)
	}
	tab.Click("Preview: resume")
	tab.Fill("Why", "the maintenance is over")
	tab.Click("Resume the lane")
	tab.Wait("Lane stripe is resumed.")
}
