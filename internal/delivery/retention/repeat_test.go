package retention

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/outbox"
)

var levels = []pgx.TxIsoLevel{pgx.ReadCommitted, pgx.RepeatableRead, pgx.Serializable}

// sourceItems adds finished items, and the table source, from which a producer can repeat them.
func sourceItems(t *testing.T, n int) *pgtest.DB {
	db := pgtest.Migrated(t)
	finishedItems(t, db, n)
	db.Exec(t, `CREATE TABLE source AS SELECT id, tenant_key, subject_ref, mode, payload FROM weir.outbox`)
	return db
}

// repeatSQL repeats the items from $1 to $2, with the change $3 to their payloads.
const repeatSQL = `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
SELECT tenant_key, subject_ref, mode, payload || $3::text::jsonb FROM source WHERE id BETWEEN $1 AND $2
    ON CONFLICT DO NOTHING`

const liveItemsSQL = `SELECT coalesce(string_agg(concat_ws(' ', state, quarantine_reason), ', '), '') FROM weir.deliveries`

func atLevel(t *testing.T, db *pgtest.DB, level pgx.TxIsoLevel, do func(pgx.Tx) error) error {
	return pgx.BeginTxFunc(t.Context(), db.Pool(), pgx.TxOptions{IsoLevel: level}, do)
}

// A packed item answers each way of enqueueing as a live one does.
func TestRepeatOfAPackedItem(t *testing.T) {
	ctx := t.Context()
	db := sourceItems(t, 120)
	wantPacked(t, db, 120)
	same := outbox.Item{
		TenantKey:  text(t, db, `SELECT tenant_key FROM source WHERE id = 6`),
		SubjectRef: "request:6",
		Mode:       "test",
		Payload:    json.RawMessage(text(t, db, `SELECT payload::text FROM source WHERE id = 6`)),
	}
	changed := same
	changed.Payload = json.RawMessage(text(t, db, `SELECT (payload || '{"value": 7}')::text FROM source WHERE id = 6`))
	for _, level := range levels {
		err := atLevel(t, db, level, func(tx pgx.Tx) error {
			tag, err := tx.Exec(ctx, repeatSQL, 1, 120, "{}")
			if err != nil || tag.RowsAffected() != 0 {
				return fmt.Errorf("the INSERT has added %d rows: %w", tag.RowsAffected(), err)
			}
			var known int
			err = tx.QueryRow(ctx, `SELECT count(*) FROM source WHERE weir.enqueue(tenant_key, subject_ref, mode, '1', payload) = id`).Scan(&known)
			if err != nil || known != 120 {
				return fmt.Errorf("weir.enqueue knows %d items: %w", known, err)
			}
			receipts, err := outbox.Enqueue(ctx, tx, same)
			if err != nil || receipts[0].ID != 6 || !receipts[0].Existing {
				return fmt.Errorf("got the receipts %+v: %w", receipts, err)
			}
			_, err = outbox.Enqueue(ctx, tx, changed)
			if mismatch, ok := errors.AsType[*outbox.PayloadMismatchError](err); !ok || mismatch.Items[0].ID != 6 {
				return fmt.Errorf("want a mismatch with item 6, got %w", err)
			}
			return nil
		})
		if err != nil {
			t.Errorf("%s: %v", level, err)
		}
		for _, sql := range []string{
			`SELECT weir.enqueue(tenant_key, subject_ref, mode, '1', payload || '{"value": 7}') FROM source WHERE id = 1`,
			`INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload, quarantine_reason)
			 SELECT tenant_key, subject_ref, mode, '{}', 'unclear' FROM source WHERE id = 2 ON CONFLICT DO NOTHING`,
		} {
			if err := atLevel(t, db, level, func(tx pgx.Tx) error { _, err := tx.Exec(ctx, sql); return err }); !pgerr.Is(err, "WE001") {
				t.Errorf("%s: want WE001, got %v:\n%s", level, err, sql)
			}
		}
	}
	wantText(t, db, liveItemsSQL, "")

	db.Exec(t, `SELECT weir.unpack(ARRAY(SELECT identity FROM weir.packed('{1}')))`)
	db.Exec(t, `DELETE FROM weir.packs`)
	for i, level := range levels {
		err := atLevel(t, db, level, func(tx pgx.Tx) error { _, err := tx.Exec(ctx, repeatSQL, 1, 2+i, "{}"); return err })
		if err != nil {
			t.Errorf("%s: %v", level, err)
		}
	}
	wantText(t, db, `SELECT string_agg(concat_ws(' ', state, quarantine_reason), ', ' ORDER BY id) FROM weir.items`,
		"accepted, pending, pending, pending") // the claim bars those: see TestClaimBarsTheIdentityOfAPackedItem
}

// A digest only saves time: a pack without digests, as the previous release wrote it, gives the same answers.
func TestRepeatIsComparedWithItsOwnPayload(t *testing.T) {
	db := sourceItems(t, 120)
	wantPacked(t, db, 120)
	wantText(t, db, `SELECT bool_or(digests IS NOT NULL)::text FROM weir.packs`, "true")
	const wrongAnswersSQL = `
SELECT count(*)::text
  FROM source s
  JOIN weir.packed_items i USING (id)
  JOIN source other ON other.tenant_key = s.tenant_key,
       unnest(ARRAY[other.payload, replace(other.payload::text, '1.50', '1.5')::jsonb]) given
  LEFT JOIN weir.existing_item(i.identity, given) e ON true
 WHERE (e.id, e.differs) IS DISTINCT FROM (s.id, s.payload <> given)`
	wantText(t, db, wrongAnswersSQL, "0")
	db.Exec(t, `UPDATE weir.packs SET digests = NULL`)
	wantText(t, db, wrongAnswersSQL, "0")
}

// The original is packed after the producer's snapshot, or while its statement runs. No second item is left.
func TestRepeatRacesWithPacking(t *testing.T) {
	ctx := t.Context()
	for _, level := range levels {
		for change, want := range map[string]string{`{}`: "", `{"value": 7}`: "WE001"} {
			db := sourceItems(t, 2)
			db.Exec(t, `SELECT weir.plan_packs('{1,2}', '{1,2}'); SELECT weir.pack('stripe', '{2}')`)
			packer, err := db.Pool().Begin(ctx)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := packer.Exec(ctx, `SELECT weir.pack('stripe', '{1}')`); err != nil {
				t.Fatal(err)
			}
			repeat := func(tx pgx.Tx) error { _, err := tx.Exec(ctx, repeatSQL, 1, 1, change); return err }
			done := make(chan error, 1)
			go func() { done <- atLevel(t, db, level, repeat) }()
			pgtest.Eventually(t, time.Minute, func() bool {
				const waitsSQL = `SELECT count(*)::text FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'`
				return len(done) > 0 || text(t, db, waitsSQL) != "0"
			})
			if err := packer.Commit(context.WithoutCancel(ctx)); err != nil {
				t.Fatal(err)
			}
			if err = <-done; level == pgx.Serializable && pgerr.Is(err, "40001") {
				err = atLevel(t, db, level, repeat)
			}
			if (err != nil || want != "") && !pgerr.Is(err, want) {
				t.Errorf("%s, %s: want %q, got %v", level, change, want, err)
			}
			wantText(t, db, liveItemsSQL, "")
		}
	}
}

// Looking among packed items makes no conflict between producers of late usage.
func TestLateUsageIsSerializable(t *testing.T) {
	ctx := t.Context()
	db := sourceItems(t, 3)
	wantPacked(t, db, 3)
	const lateSQL = `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
VALUES ('t', $1, 'test', jsonb_build_object('timestamp', now() - interval '9 days'))`
	err := atLevel(t, db, pgx.Serializable, func(first pgx.Tx) error {
		if _, err := first.Exec(ctx, lateSQL, "a"); err != nil {
			return err
		}
		if err := atLevel(t, db, pgx.Serializable, func(second pgx.Tx) error { _, err := second.Exec(ctx, lateSQL, "b"); return err }); err != nil {
			return err
		}
		_, err := first.Exec(ctx, lateSQL, "c")
		return err
	})
	if err != nil {
		t.Error(err)
	}
}
