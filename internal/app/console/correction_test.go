package console

import (
	"net/http"
	"testing"
)

// mistype enqueues n items of 10 that are quarantined, since Stripe has no such meter.
func (s *stripeSite) mistype(n int, meter string) {
	s.t.Helper()
	s.db.Exec(s.t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, quarantine_reason, payload)
SELECT 't_a', $2 || i, 'test', '1', 'meter_unknown',
       jsonb_build_object('customer', 'cus_a', 'meter', $2::text, 'value', 10, 'timestamp', $3::bigint)
  FROM generate_series(1, $1::int) i`, n, meter, s.hour.Unix())
}

func TestQueueCorrectsOneMistypedMeter(t *testing.T) {
	s := newStripeSite(t)
	s.mistype(2, `seat "minuts"`)
	s.mistype(3, "images")
	s.get("/").lacks("Preview: requeue").has("Open the queue")
	s.linked(s.get("/items/3"), "Replace with another meter").has("New meter for 1 item of the meter images")
	queue := s.get("/queue").has("Replace with another timestamp", "Preview: requeue 5")
	form := s.linked(queue, "Replace with another meter").has("3 items of the meter images", `2 items of the meter seat "minuts"`)
	of := form.find(`name="of" value="([^"]*minuts[^"]*)"`)

	s.post("/decisions", "of", of, "value", " ").is(http.StatusConflict).has("enter the right value")
	s.post("/decisions", "of", of, "value", "seat_minuets").has("Is the cause gone? No. 2 items would be quarantined again")
	preview := s.post("/decisions", "of", of, "value", "seat_minutes").has(`meter seat "minuts"`, "t_a seat_minutes 2 20 seat_minutes").lacks("quarantined again")
	confirmation := []any{"of", preview.find(`name="of" value="([^"]*)"`), "token", preview.find(`name="token" value="([^"]*)"`), "reason", "a typo"}
	s.reader().post("/decisions", confirmation...).is(http.StatusForbidden)
	s.post("/decisions", confirmation...).has("Done.")
	s.post("/decisions", confirmation...).has(confirmedBefore)

	s.counts(2, pendingItems)
	s.counts(2, `weir.outbox WHERE payload ->> 'meter' = 'seat_minutes'`)
	s.get(form.Path).has("3 items of the meter images").lacks("minuts")
	s.get("/correction?field=meter").is(http.StatusBadRequest)
}

func TestWrongCorrectionIsRefused(t *testing.T) {
	s := newStripeSite(t)
	s.stage(2, "a", "timestamp_invalid")
	s.stage(1, "b", "payload_invalid")
	queue := s.get("/queue")
	for _, c := range []struct{ button, value, want string }{
		{"Replace with another timestamp", "noon", "is neither RFC 3339"},
		{"Replace with another payload", "[", "No item can be sent"},
	} {
		of := s.linked(queue, c.button).find(`name="of" value="([^"]*)"`)
		s.post("/decisions", "of", of, "value", c.value).is(http.StatusConflict).has(c.want)
	}
	s.counts(3, "weir.outbox")
}

func TestCorrectionInABrowser(t *testing.T) {
	s := newStripeSite(t)
	tab := s.tab()
	s.mistype(2, "seat_minuts")
	s.mistype(3, "images")
	s.check(tab, "/items/1")
	s.check(tab, "/correction?field=meter&reason=meter_unknown")
	tab.Window(phoneWidth, phoneHeight, "light")
	tab.Open(s.url("/queue"))
	tab.Click("How to fix it")
	tab.Click("Replace with another meter")
	tab.Fill("New meter for 2 items", "seat_minutes")
	tab.ClickBeside("seat_minuts", "Preview: replace")
	tab.Fill("Why", "a typo")
	shoot(tab, "correction-preview")
	tab.Click("Replace the items")
	tab.Wait("The copies are enqueued.")
	s.counts(2, pendingItems)
}
