package subscription

import "testing"

// A time without a zone gets the entry's in usage. Every other time, and every message, stays as it was written.
func TestTimeWithoutAZoneGetsTheEntrys(t *testing.T) {
	const usageAndMessage = `, "name": "stripe", "lane": "stripe", "for_provider": true}, {` + eventsItem
	w := outbox(t).plain()
	w.configure(plainSettings+`, "time_zone": "Europe/Paris"`, usageAndMessage)
	for _, c := range []struct{ field, written, sent string }{
		{"timestamp", `"2026-03-01T12:00:00.123"`, `"2026-03-01T12:00:00.123+01:00"`},
		{"timestamp", `"2026-07-01 12:00:00"`, `"2026-07-01T12:00:00+02:00"`},
		{"timestamp", `"2026-03-01 12:00"`, `"2026-03-01T12:00:00+01:00"`},
		{"timestamp", `"2026-03-01"`, `"2026-03-01T00:00:00+01:00"`},
		{"period_start", `"2026-03-01"`, `"2026-03-01T00:00:00+01:00"`},
		{"received_at", `"2026-03-01T12:00:00"`, `"2026-03-01T12:00:00+01:00"`},
		{"timestamp", `"2026-03-01T12:00:00Z"`, `"2026-03-01T12:00:00Z"`},
		{"timestamp", `"2026-03-01T12:00:00-08:00"`, `"2026-03-01T12:00:00-08:00"`},
		{"timestamp", `1772366400`, `1772366400`},
		{"timestamp", `"2026-02-30T12:00:00"`, `"2026-02-30T12:00:00"`},
		{"timestamp", `"now"`, `"now"`},
		{"note", `"2026-03-01T12:00:00"`, `"2026-03-01T12:00:00"`},
	} {
		w.exec(`INSERT INTO outbox (tenant, kind, payload) VALUES ('a', 'paid', '{"` + c.field + `": ` + c.written + `}')`)
		w.empty()
		for lane, want := range map[string]string{"stripe": c.sent, "events": c.written} {
			w.has(`SELECT (payload -> '`+c.field+`')::text FROM weir.outbox WHERE exporter = '`+lane+`' ORDER BY id DESC LIMIT 1`, want)
		}
	}
	w.holds(0, "")
}
