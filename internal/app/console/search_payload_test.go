package console

import (
	"net/http"
	"net/url"
	"testing"
)

func TestSearchByPayload(t *testing.T) {
	s := newStripeSite(t, "http.console.redact=email")
	s.db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload)
		SELECT 'acme', 'row:' || n, 'events', 'test', '1', jsonb_build_object('order', 4710 + n) FROM generate_series(1, 2) n`)
	s.get("/items?subject=4712").has("No item matches.", "fill in “Payload has”")
	found := s.get("/items?payload=order%3D4712")
	found.lists(2)
	found.find(`name="payload"[^>]* value="(order=4712)"`)
	s.get("/items?payload=4712").is(http.StatusBadRequest).has("write key=value")
	s.reader().get("/items?subject=4712").lacks("Payload has")
	s.reader().get("/items?payload=email%3Da").is(http.StatusForbidden)
}

func TestSearchFindsWhatAPayloadShows(t *testing.T) {
	s := newStripeSite(t)
	s.db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload)
		SELECT 'acme', n, 'events', 'test', '1', payload::jsonb FROM unnest($1::text[]) WITH ORDINALITY p (payload, n)`, []string{
		`{"order": 18, "amount": 12.50, "tags": ["new", "vip"], "buyer": {"email": "ann@example.com"}, "paid": true}`,
		`{"order": "18", "amount": "12.50", "lines": [{"sku": "a"}, {"sku": "b"}], "http": {"request.id": "x=\"1\" $"}}`,
		`{"order": 180, "amount": 125, "tags": "vips", "buyer.email": "bob@example.com", "note": "", "code": "018"}`,
		`{"weir_body": {"order": 19}}`,
	})
	for search, want := range map[string][]int64{
		"buyer.email=ann@example.com": {1}, "buyer.email=bob@example.com": {3}, "buyer[email]=ann@example.com": {1},
		"tags=vip": {1}, "order = 18": {2, 1}, "amount=12.5": {2, 1}, "amount=12.500": {2, 1}, "paid=true": {1},
		`amount="12.50"`: {2}, `amount="12.5"`: nil, `note=""`: {3}, "code=18": nil, "code=018": {3}, "order=19": {4},
		"lines.sku=b": {2}, "lines[1].sku=b": {2}, "lines.0.sku=b": nil, `http.request.id=x="1" $`: {2},
		"email=ann@example.com": nil, `a") || ("1=1`: nil, "..=1": nil, "order=1e999999": nil,
	} {
		page := s.get("/items?payload=" + url.QueryEscape(search)).is(http.StatusOK).lists(want...).lacks("retention")
		if want == nil {
			page.has("No item matches.", "Payload has One key and its whole value")
		}
	}
	s.get("/items?payload=order%3D18&payload=order%3D180").lists(3, 2, 1)
	s.get("/items?payload=order%3D18&payload=tags%3Dvip").lists(1)
	for search, advice := range map[string]string{
		"amount>=12": "only equal values", "order==18": "only equal values", "order!=18": "only equal values",
		"buyer.email=*@example.com": "only whole values", `tags=["vip"]`: "name one value", "order=": "write key=value",
		"a.b.c.d.e.f.g=1": "at most 6 parts", `a="\u0000"`: "without NUL",
	} {
		s.get("/items?payload="+url.QueryEscape(search)).refuses("payload", `[^"]+`).has(advice)
	}
}

func TestSearchPointsToHeldRows(t *testing.T) {
	s := newStripeSite(t)
	s.db.Exec(t, `INSERT INTO weir.outbox_tables (name, settings, relation, key, timed) VALUES ('ours', '{}', 'public.events', 'id', false)`)
	s.get("/items?subject=4712").lacks("public.events")
	s.db.Exec(t, `INSERT INTO weir.held_rows (subscription, line, key, error, locked, retry_at) VALUES ('ours', 'a', '1', 'no', false, now())`)
	s.reader().get("/items?subject=4712").has("public.events", "weir subscriptions")
}
