package migrations_test

import (
	"testing"

	"github.com/weir-relay/weir/exporter/webhook"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// everythingSQL returns the rows of all of weir's tables as one text.
const everythingSQL = `
SELECT string_agg(query_to_xml(format('SELECT t::text FROM weir.%I t', tablename), true, false, '')::text, '')
  FROM pg_tables WHERE schemaname = 'weir'`

func TestUpgradeRemovesWebhookPaths(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.AtVersion(t, 120)
	url := pgtest.Pooled(t, db.URL())
	db.Exec(t, `
INSERT INTO weir.home (history) VALUES ('h') ON CONFLICT DO NOTHING;
UPDATE weir.home SET written_at = now(), destinations = '{
    "events": [{"type": "webhook", "place": {"url": "hooks.example/services/HUSH1"}, "mode": "live"}],
    "embedded": [{"place": {"url": "hooks.example/services/HUSH1"}, "mode": "live"}],
    "queue": [{"type": "rabbitmq", "place": {"url": "rabbit.example/vhost", "exchange": ""}, "mode": "live"}],
    "stripe": [{"place": {"url": "https://api.stripe.com/"}, "mode": "live"}]}';
INSERT INTO weir.relays (owner, version, started_at, seen_at, lanes)
VALUES ('b', 'v', now(), now() - interval '3 minutes', '{"events": {"type": "webhook", "place": {"url": "hooks.example/services/HUSH2"},
        "aside": "its url is hooks.example/services/HUSH1, and here it is hooks.example/services/HUSH2"}}');
INSERT INTO weir.reports (started_at, owner, report) VALUES (now(), 'b', '{"error": "here it is hooks.example/services/HUSH2"}');
INSERT INTO weir.events (kind, text, by)
VALUES ('trouble', 'elsewhere (its url is hooks.example/services/HUSH1, and here it is hooks.example/HUSH3)', 'c');
INSERT INTO weir.acts (action, selection, looked_by, actor, reason, from_states, asked)
VALUES ('move', 'lane events to type webhook, url hooks.example/HUSH4', 'ada', 'ada', 'moved', '{}', 1);
INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload)
SELECT 't', s, 'events', 'live', '1', '{}' FROM unnest('{pending,rejected,uncertain}'::text[]) s;
UPDATE weir.deliveries SET state = 'leased', from_state = 'pending', lease_token = 1, lease_owner = 'w', lease_expires_at = now();
UPDATE weir.deliveries d
   SET state = o.subject_ref, from_state = 'leased', lease_owner = NULL, lease_expires_at = NULL,
       last_error = 'http_404: Cannot POST /services/HUSH1'
  FROM weir.outbox o WHERE o.id = d.id;
INSERT INTO weir.attempts (item_id, lease_token, claimed_at, number, may_have_arrived, outcome, exporter, relay, detail)
SELECT id, 1, now(), 1, true, 'retry', exporter, 'w', last_error FROM weir.deliveries`)
	if err := migrations.Up(t.Context(), url); err != nil {
		t.Fatal(err)
	}

	if left := one[string](t, db, `SELECT coalesce(substring((`+everythingSQL+`) FROM '.{0,80}HUSH.'), '')`); left != "" {
		t.Errorf("a table still has %s", left)
	}
	if !one[bool](t, db, `SELECT bool_and(d.state = o.subject_ref) FROM weir.deliveries d JOIN weir.outbox o USING (id)`) {
		t.Error("an item has changed its state")
	}
	if one[bool](t, db, `SELECT copied FROM weir.home`) {
		t.Error("the migration has made the database look like a copy")
	}
	known, err := home.ReadDestinations(t.Context(), db.Pool())
	if err != nil {
		t.Fatal(err)
	}
	for path, forbidden := range map[string]bool{"/services/HUSH1": false, "/services/HUSH2": true} {
		settings := webhook.Defaults()
		settings.URL = "https://hooks.example" + path
		e, err := webhook.New(*settings)
		if err != nil {
			t.Fatal(err)
		}
		for _, lane := range []string{"events", "embedded"} {
			if why := known.Forbids(lane, home.Lane{Place: e.Place()}); (why != "") != forbidden {
				t.Errorf("lane %s to %s: got %q", lane, path, why)
			}
		}
	}
	if known["queue"][0].Place["url"] != "rabbit.example/vhost" || known["stripe"][0].Place["url"] != "https://api.stripe.com/" {
		t.Errorf("other destinations have changed: %v", known)
	}
}
