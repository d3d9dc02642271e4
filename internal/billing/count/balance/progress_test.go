package balance

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// A thousand windows with an item in each second would take minutes to read.
func TestSliceOfTheAuditEndsAfterManyItems(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `
INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, last_at, revision)
SELECT 'usage', 't', 'm', at, '{}', at + interval '1 hour', 'sum', 1, 1, 1, at, 3600
  FROM generate_series(0, 2499) n, LATERAL (SELECT '2020-01-01Z'::timestamptz + n * interval '1 hour' AS at) h;
DELETE FROM weir.ledger WHERE amount = 0`)
	var p Progress
	hours, err := p.due(t.Context(), db.Pool(), false)
	next := time.Date(2020, 1, 1, 17, 0, 0, 0, time.UTC)
	if err != nil || len(hours) != 17 || !p.Next.Equal(next) {
		t.Errorf("got %d hours before %s, %v; want 17 before %s", len(hours), p.Next, err, next)
	}
}
