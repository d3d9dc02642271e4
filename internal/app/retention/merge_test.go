package retention

import (
	"fmt"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/core/audit"
	"github.com/weir-relay/weir/internal/core/purge"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// acceptedWindows adds windows of five days ago, one for each customer, with so many accepted items.
func acceptedWindows(t *testing.T, db *pgtest.DB, customers, items int) {
	db.Exec(t, fmt.Sprintf(`
SET LOCAL session_replication_role = replica;
INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('tokens', 'sum', 'test');
INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, emitted,
                          last_at, billed_at, revision, destination)
SELECT 'usage', n, 'tokens', at, '{}', at + interval '1 hour', 'sum', %[2]d, %[2]d, %[2]d, %[2]d, at, at, %[2]d,
       jsonb_build_object('lane', 'stripe', 'account', '', 'mode', 'test', 'customer', n::text, 'meter', 'tokens')
  FROM generate_series(1, %[1]d) n, date_trunc('hour', now() - interval '5 days', 'UTC') at;
WITH o AS (
    INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, mode, mapping_version, inserted_at, payload)
    SELECT tenant_key, 'window', ref || '/' || n, 'test', mapping_version, from_at,
           jsonb_build_object('customer', tenant_key, 'meter', 'tokens', 'value', '1', 'timestamp', from_at)
      FROM weir.windows w, weir.address(w), generate_series(1, revision) n
     ORDER BY n
 RETURNING id, inserted_at, hashtextextended(encode(identity, 'hex'), 0) AS hash
)
INSERT INTO weir.deliveries (id, identity_hash, exporter, state, accepted_at)
SELECT id, hash, 'stripe', 'accepted', inserted_at FROM o`, customers, items))
}

const confirmAllSQL = `
SET LOCAL session_replication_role = replica;
UPDATE weir.deliveries SET state = 'confirmed', confirmed_at = now() WHERE exporter = 'stripe';
INSERT INTO weir.buckets (exporter, mode, meter, customer, hour) SELECT 'stripe', 'test', meter, tenant_key, from_at FROM weir.windows`

func wantMerged(t *testing.T, db *pgtest.DB, want int64) {
	t.Helper()
	if got, err := Merge(t.Context(), relaytest.Pool(t, db), "stripe", 48*time.Hour); err != nil || got != want {
		t.Fatalf("merged %d items, want %d: %v", got, want, err)
	}
}

// A window that is confirmed after both of its looks doesn't wait for the round.
func TestMergesWhatIsConfirmedLate(t *testing.T) {
	db := pgtest.Migrated(t)
	acceptedWindows(t, db, 2, 3)
	store := storeOn(t, db.URL())
	// passed puts both looks and the round behind the items, as in a table that is too large for one call.
	passed := func() {
		var at place
		if err := audit.Recall(t.Context(), store.DB, "merge/stripe", &at); err != nil {
			t.Fatal(err)
		}
		at.Rule = purge.Retention{Lane: "stripe", Keep: 48 * time.Hour}
		at.First = 6
		at.Second = 6
		at.Round = 6
		if err := audit.Remember(t.Context(), store.DB, "merge/stripe", at); err != nil {
			t.Fatal(err)
		}
	}
	wantMerged(t, db, 0)
	passed()
	db.Exec(t, confirmAllSQL+`; UPDATE weir.deliveries SET accepted_at = now() WHERE id = 1`)
	wantMerged(t, db, 2)

	// A day later, the item that was also accepted late can't be cancelled any more.
	passed()
	db.Exec(t, `SET LOCAL session_replication_role = replica;
		UPDATE weir.deliveries SET accepted_at = accepted_at - interval '24 hours' WHERE id = 1;
		UPDATE weir.buckets SET updated_at = updated_at - interval '24 hours'`)
	wantMerged(t, db, 2)
}

// Busy windows that begin on one page get a transaction each.
func TestMergesInSmallTransactions(t *testing.T) {
	db := pgtest.Migrated(t)
	acceptedWindows(t, db, 2, 2600)
	db.Exec(t, confirmAllSQL)
	wantMerged(t, db, 2*2599)
	if got := text(t, db, `SELECT count(DISTINCT xmin::text)::text FROM weir.merged_items`); got != "2" {
		t.Errorf("%s transactions", got)
	}
}
