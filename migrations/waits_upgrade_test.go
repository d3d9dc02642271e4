package migrations_test

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// earlierWaitsSQL leaves items as the relays of schema 155 do.
const earlierWaitsSQL = `
CREATE TEMP TABLE waits (ref, field, last_error, delay) AS VALUES
    ('ahead', 'meter', 'timestamp_ahead: why', interval '150 years'),
    ('correction', 'meter', 'original_open: why', '1 second'),
    ('doubled', 'meter', 'two_subscriptions: why', '200 years'),
    ('failed', 'meter', 'http_500: why', '200 years'),
    ('feature', 'feature', 'two_subscriptions: why', '200 years'),
    ('level', 'meter', 'earlier_level: why', '1 second'),
    ('old', 'meter', 'awaiting_sums: why', '10 minutes'),
    ('released', 'meter', 'two_subscriptions: why', '0'),
    ('unresolved', 'meter', 'original_uncertain: why', '1 minute');
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
SELECT 't', ref, 'test', jsonb_build_object('customer', 'cus_1', field, 'tokens', 'value', 1, 'timestamp', now()) FROM waits;
UPDATE weir.deliveries d
   SET from_state = state, last_error = w.last_error, next_attempt_at = now() + w.delay
  FROM waits w JOIN weir.outbox o ON o.subject_ref = w.ref
 WHERE d.id = o.id`

func TestUpgradeStoresWhyItemsWait(t *testing.T) {
	t.Parallel()
	const (
		timesSQL = `SELECT string_agg(concat_ws(' ', state, last_error, next_attempt_at), ', ' ORDER BY id) FROM weir.deliveries`
		waitsSQL = `
SELECT string_agg(concat_ws(':', subject_ref, wait_reason, wait_key), ', ' ORDER BY subject_ref)
  FROM weir.outbox JOIN weir.deliveries USING (id)`
		want = "ahead:timestamp_ahead, correction:original_open, doubled:two_subscriptions:cus_1 tokens, failed, " +
			"feature:two_subscriptions:cus_1 , level:earlier_level, old:awaiting_sums, released, unresolved:original_uncertain"
	)
	db := pgtest.Migrated(t)
	if err := migrations.Down(t.Context(), db.URL()); err != nil {
		t.Fatal(err)
	}
	db.Exec(t, earlierWaitsSQL)
	before := one[string](t, db, timesSQL)

	if err := migrations.Up(t.Context(), db.URL()); err != nil {
		t.Fatal(err)
	}
	if got := one[string](t, db, waitsSQL); got != want {
		t.Errorf("the waits are\n%s, want\n%s", got, want)
	}

	if err := migrations.Down(t.Context(), db.URL()); err != nil {
		t.Fatal(err)
	}
	if got := one[string](t, db, timesSQL); got != before {
		t.Errorf("after the rollback the items are\n%s, want\n%s", got, before)
	}
}
