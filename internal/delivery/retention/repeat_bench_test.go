package retention

import (
	"fmt"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// oldItemsSQL adds accepted items of five days ago for 20 customers, each with a note of about the given size.
const oldItemsSQL = `
CREATE TABLE source AS
SELECT n AS id, 'tenant' || n %% 20 AS tenant_key, 'request:' || n AS subject_ref, 'test' AS mode,
       jsonb_strip_nulls(jsonb_build_object(
           'customer', 'cus_' || n %% 20, 'meter', 'tokens', 'value', (n %% 9973)::text,
           'timestamp', now() - interval '5 days' + n * interval '0.137 s',
           'note', (SELECT string_agg('word ' || left(md5(n || ' ' || i), 5), '') FROM generate_series(1, %[2]d / 10) i))) AS payload
  FROM generate_series(1, %[1]d) n;
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload) SELECT tenant_key, subject_ref, mode, payload FROM source;
SET LOCAL session_replication_role = replica;
UPDATE weir.outbox SET inserted_at = inserted_at - interval '5 days';
UPDATE weir.deliveries
   SET state = 'accepted', from_state = 'leased', attempts = 1, lease_token = 1,
       first_attempt_at = now() - interval '5 days', accepted_at = now() - interval '5 days'`

// BenchmarkRepeatOfOldItems times a job that enqueues the same rows again, before and after their items are packed.
func BenchmarkRepeatOfOldItems(b *testing.B) {
	const items = 20_000
	for _, noteBytes := range []int{0, 1000} {
		db := pgtest.Migrated(b)
		db.Exec(b, fmt.Sprintf(oldItemsSQL, items, noteBytes))
		repeat := func(b *testing.B) {
			db.Exec(b, `VACUUM ANALYZE`)
			for b.Loop() {
				tag, err := db.Pool().Exec(b.Context(), repeatSQL, 1, items, "{}")
				if err != nil || tag.RowsAffected() != 0 {
					b.Fatalf("the repeat has added %d rows: %v", tag.RowsAffected(), err)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Microseconds())/float64(b.N*items), "µs/row")
		}
		b.Run(fmt.Sprintf("note=%d/live", noteBytes), repeat)
		if packed, err := Pack(b.Context(), db.Pool(), "stripe"); packed != items || err != nil {
			b.Fatalf("%d items are packed: %v", packed, err)
		}
		b.Run(fmt.Sprintf("note=%d/packed", noteBytes), repeat)
	}
}
