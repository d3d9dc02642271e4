package console

import (
	"net/http"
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

func TestSearchPointsToHeldRows(t *testing.T) {
	s := newStripeSite(t)
	s.db.Exec(t, `INSERT INTO weir.outbox_tables (name, settings, relation, key, timed) VALUES ('ours', '{}', 'public.events', 'id', false)`)
	s.get("/items?subject=4712").lacks("public.events")
	s.db.Exec(t, `INSERT INTO weir.held_rows (subscription, line, key, error, locked, retry_at) VALUES ('ours', 'a', '1', 'no', false, now())`)
	s.reader().get("/items?subject=4712").has("public.events", "weir subscriptions")
}
