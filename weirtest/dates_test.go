package weirtest_test

import (
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/outbox"
	"github.com/weir-relay/weir/usage"
	"github.com/weir-relay/weir/weirtest"
)

// An application's tests may freeze its clock at any date. Each way in keeps that usage.
func TestFrozenClock(t *testing.T) {
	t.Parallel()
	db := pgtest.Migrated(t)
	for _, year := range []int{2001, 2100} {
		w := weirtest.New(t, db.URL(), configured(t, "usage: {meters: {tokens: {}}}"))
		at := time.Date(year, time.March, 1, 14, 0, 0, 0, time.UTC)
		payload := map[string]any{"customer": "cus_1", "meter": "tokens", "value": "1", "timestamp": at}
		for _, sql := range []string{
			`INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload) VALUES ('t', 'insert', 'test', $1)`,
			`INSERT INTO weir.new_items (tenant_key, subject_ref, mode, payload) VALUES ('t', 'model', 'test', $1)`,
			`SELECT weir.enqueue('t', 'call', 'test', payload => $1)`,
		} {
			db.Exec(t, sql, payload)
		}
		for _, sql := range []string{
			`INSERT INTO weir.usage (tenant_key, meter, at) VALUES ('cus_2', 'tokens', $1)`,
			`INSERT INTO weir.new_usage (event_id, tenant_key, meter, at) VALUES ('model', 'cus_2', 'tokens', $1)`,
			`SELECT weir.record_usage('cus_2', 'tokens', 1, 'call', $1)`,
		} {
			db.Exec(t, sql, at)
		}
		err := pgx.BeginFunc(t.Context(), db.Pool(), func(tx pgx.Tx) error {
			event := usage.Event{TenantKey: "cus_2", Meter: "tokens", At: at}
			if _, err := usage.Copy(t.Context(), tx, slices.Values([]usage.Event{event})); err != nil {
				return err
			}
			event.ID = "go"
			if _, err := usage.Record(t.Context(), tx, event); err != nil {
				return err
			}
			_, err := outbox.Enqueue(t.Context(), tx, outbox.Item{TenantKey: "t", SubjectRef: "go", Mode: "test", Payload: payload})
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		w.AssertBilled("cus_1", "tokens", 4)
		w.AssertBilled("cus_2", "tokens", 5)
	}
}
