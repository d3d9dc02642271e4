package machine

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Tests run the usual claim and acceptance with the triggers' checks. Without them, the two statements write the same rows.
func TestFastPathWritesWhatTheChecksWould(t *testing.T) {
	const (
		enqueueSQL = `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload) VALUES ('t', 'new', 'test', '{}'), ('t', 'expired', 'test', '{}');
UPDATE weir.deliveries SET from_state = state, state = 'leased', lease_owner = 'dead', lease_expires_at = now(), lease_token = 1 WHERE id = 2`
		rowsSQL = `
SELECT string_agg(concat_ws(' ', state, from_state, open, attention, attempts, lease_owner), ', ' ORDER BY id)
       || '; takeovers: ' || (SELECT count(*) FROM weir.attempts),
       string_agg(fast_path::text, ' ' ORDER BY id)
  FROM weir.deliveries`
	)
	for check, wantFlips := range map[string][2]string{"on": {"false false", "false false"}, "off": {"true false", "false true"}} {
		db := pgtest.Migrated(t)
		db.Exec(t, enqueueSQL)
		stands := func(want, wantFlips string) {
			t.Helper()
			var got, flips string
			if err := db.Pool().QueryRow(t.Context(), rowsSQL).Scan(&got, &flips); err != nil || got != want || flips != wantFlips {
				t.Errorf("checks %s: got %q and %q (%v), want %q and %q", check, got, flips, err, want, wantFlips)
			}
		}
		store := NewStore(pgtest.Open(t, db.URL(), map[string]string{"weir.always_check": check}), DefaultPolicy())
		items, err := store.Claim(t.Context(), Claimer{Exporter: "stripe", Owner: "w"}, []int64{1, 2})
		if err != nil || len(items) != 2 {
			t.Fatal(items, err)
		}
		stands("leased pending t f 1 w, leased leased t f 1 w; takeovers: 1", wantFlips[0])
		if _, err := store.Accept(t.Context(), []Acceptance{{Ref: items[0].Ref()}, {Ref: items[1].Ref()}}); err != nil {
			t.Fatal(err)
		}
		stands("accepted leased f f 1, accepted leased f f 1; takeovers: 1", wantFlips[1])
	}
}

// Only a person who has seen an item quarantined as removed can have it sent. Releasing a hold doesn't do that.
func TestRemovedIdentityStaysBarredThroughAHold(t *testing.T) {
	const insertSQL = `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload) VALUES ('t', 'r', 'test', '{}');`
	db, by := pgtest.Migrated(t), Operator{Actor: "ada", Reason: "test"}
	db.Exec(t, insertSQL+`WITH d AS (DELETE FROM weir.deliveries) DELETE FROM weir.outbox;
		INSERT INTO weir.holds (tenant_key, exporter, actor, reason) VALUES ('t', '', 'ada', 'dispute');`+insertSQL+`DELETE FROM weir.holds`)
	store := NewStore(db.Pool(), DefaultPolicy())
	for _, want := range []string{"removed", ""} {
		if err := store.Requeue(t.Context(), 2, "1", by); err != nil {
			t.Fatal(err)
		}
		items, err := store.Claim(t.Context(), Claimer{Exporter: "stripe", Owner: "w", Order: StopTheLine}, []int64{2})
		if err != nil || len(items) != 1 || items[0].Barred != want {
			t.Fatalf("got %+v, %v, want it barred as %q", items, err, want)
		}
		db.Exec(t, `UPDATE weir.deliveries SET from_state = state, state = 'quarantined', quarantine_reason = 'removed', lease_owner = NULL, lease_expires_at = NULL`)
		if id, err := store.Halts(t.Context(), "stripe"); id != 0 || err != nil {
			t.Errorf("the line stops at item %d (%v)", id, err)
		}
	}
}
