package migrations_test

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// An outbox that is older than weir.home is at home from its first row on, and a copy that is made right
// after the migration knows whether relays were at work.
func TestHomeOfALongExistingOutbox(t *testing.T) {
	pgtest.LongCore(t)
	for _, claimed := range []bool{false, true} {
		db := pgtest.AtVersion(t, 4)
		db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) VALUES ('t', 'r', 'test', '1', '{}')`)
		if claimed {
			db.Exec(t, `UPDATE weir.deliveries SET state = 'leased', from_state = 'pending', lease_token = 1, attempts = 1, lease_owner = 'w', lease_expires_at = now(), first_attempt_at = now()`)
		}
		if err := migrations.Up(t.Context(), pgtest.Pooled(t, db.URL())); err != nil {
			t.Fatal(err)
		}
		if !one[bool](t, db, `SELECT h.since = o.inserted_at FROM weir.home h, weir.outbox o`) {
			t.Error("the first row came from elsewhere")
		}
		if seen := one[bool](t, db, `SELECT seen_at IS NOT NULL FROM weir.home`); seen != claimed {
			t.Errorf("relays were here: %v, want %v", seen, claimed)
		}
	}
}
