package console

import "testing"

func TestReplayInTheConsole(t *testing.T) {
	s := newStripeSite(t)
	s.db.Exec(t, `
INSERT INTO weir.relays (owner, version, started_at, lanes)
VALUES ('r', '1', now(), '{"orders": {"type": "webhook", "order": "per_key"}, "mails": {"type": "webhook"}, "tokens": {"type": "webhook"}}');
INSERT INTO weir.lane_controls (exporter, bills) VALUES ('tokens', true);
INSERT INTO weir.outbox (exporter, tenant_key, subject_ref, order_key, mode, mapping_version, payload)
SELECT lane, 'acme', ref, 'a', 'test', '1', '{}'
  FROM (VALUES ('tokens', 'v1'), ('orders', 'v1'), ('orders', 'v2')) items (lane, ref);
SET LOCAL session_replication_role = replica;
UPDATE weir.deliveries SET state = 'accepted', accepted_at = now(), first_attempt_at = now(), attempts = 1, lease_token = 1 WHERE id < 3`)

	s.get("/controls").has("choose one mails orders").lacks("mails orders tokens")
	s.get("/items/1").lacks("Preview: replay", "weir replay")
	s.post("/previews", "of", "act=replay&lane=tokens").has("lane tokens carries usage")
	s.post("/previews", "of", "act=replay&since=1h").has("name the lane", "mails, orders")

	preview := s.post("/previews", "of", "act=replay&lane=orders").has("And in lane orders?", "gets 1 message again, as if new")
	s.post(preview.Path, "reason", "restored").has("1 item replayed.")
	s.counts(1, `weir.outbox WHERE id = 5 AND subject_ref LIKE 'v2~%'`)
}
