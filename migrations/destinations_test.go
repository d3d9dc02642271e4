package migrations_test

import (
	"testing"

	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// A lane that has sent live items before the upgrade keeps its destination, also before it sends the next one.
func TestUpgradeRecordsDestinations(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.AtVersion(t, 37)
	url := pgtest.Pooled(t, db.URL())
	db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload)
VALUES ('t', 'r', 'running', 'live', '1', '{}'), ('t', 'r', 'stopped', 'live', '1', '{}'),
       ('t', 'r', 'measured', 'live', '1', '{}'), ('t', 'r', 'tested', 'test', '1', '{}');
UPDATE weir.deliveries SET state = 'leased', from_state = 'pending', lease_token = 1, lease_owner = 'w', lease_expires_at = now();
UPDATE weir.deliveries SET state = 'accepted', from_state = 'leased', lease_owner = NULL, lease_expires_at = NULL, accepted_at = now(),
       provider_ref = CASE WHEN exporter <> 'measured' THEN 'req_1' END;
INSERT INTO weir.relays (owner, version, started_at, seen_at, lanes)
VALUES ('a', 'v', now(), now() - interval '3 minutes', '{"running": {"type": "stripe", "place": {"url": "a"}, "mode": "live"}, "measured": {"type": "null"}}'),
       ('b', 'v', now(), now() - interval '3 minutes', '{"running": {"type": "stripe", "place": {"url": "b"}, "aside": "a was first"}}')`)
	if err := migrations.Up(t.Context(), url); err != nil {
		t.Fatal(err)
	}
	known, err := home.ReadDestinations(t.Context(), db.Pool())
	if err != nil {
		t.Fatal(err)
	}
	to := func(url string) home.Lane { return home.Lane{Type: "stripe", Place: map[string]string{"url": url}} }
	null := home.Lane{Type: "null"}
	for _, tt := range []struct {
		name      string
		lane      home.Lane
		forbidden bool
	}{
		{"running", to("a"), false}, {"running", to("b"), true}, {"running", null, true},
		{"stopped", to("b"), false}, {"stopped", null, true},
		{"measured", null, false}, {"tested", null, false},
	} {
		if why := known.Forbids(tt.name, tt.lane); (why != "") != tt.forbidden {
			t.Errorf("lane %s to %s: %q, want forbidden %t", tt.name, tt.lane.Where(), why, tt.forbidden)
		}
	}
	if one[bool](t, db, `SELECT copied FROM weir.home`) {
		t.Error("the migration has made the database look like a copy")
	}
}
