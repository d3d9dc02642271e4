package console

import "testing"

func TestPagesSayThatAnItemWasOvertaken(t *testing.T) {
	s := newSite(t)
	s.db.Exec(t, `
INSERT INTO weir.relays (owner, version, started_at, lanes) VALUES ('r', '1', now(), '{"orders": {"type": "webhook", "order": "per_key"}}');
INSERT INTO weir.outbox (exporter, tenant_key, subject_ref, order_key, mode, mapping_version, payload, quarantine_reason)
VALUES ('orders', 'acme', 'v1', 'a', 'test', '1', '{}', 'no_route'), ('orders', 'acme', 'v2', 'a', 'test', '1', '{}', NULL);
SET LOCAL session_replication_role = replica;
UPDATE weir.deliveries SET state = 'accepted', accepted_at = now(), first_attempt_at = now(), attempts = 1, lease_token = 1 WHERE id = 2`)
	s.get("/").has("may have overtaken these")
	s.get("/queue").has("may have overtaken these")
	s.get("/items/1").has("OUT OF ORDER")
}
