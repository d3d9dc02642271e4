package count

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The sum of these rows is NULL in SQL, and 0 in weir.
func TestRowsWithoutValuesAreCountedAndRemoved(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('seats', 'last', 'test'), ('gb', 'time_weighted', 'test')`)
	db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, inserted_at)
		SELECT 't', unnest('{seats,gb,stray}'::text[]), NULL, '2020-01-01Z'`)
	c := &Counter{Cutter: *cutter(t, db.URL()), Keep: time.Hour}
	pgtest.Eventually(t, time.Minute, func() bool {
		cutAll(t, &c.Cutter)
		if err := c.trim(t.Context(), time.Millisecond); err != nil {
			t.Fatal(err)
		}
		return text(t, db.Pool(), `SELECT count(*)::text FROM weir.usage`) == "0"
	})
	const countedSQL = `
SELECT concat_ws(' ', (SELECT total FROM weir.windows WHERE meter = 'seats'), (SELECT level FROM weir.levels), (SELECT value FROM weir.strays),
                 (SELECT meters -> 'gb' ->> 'value' FROM weir.usage_partitions WHERE meters IS NOT NULL))`
	if got := text(t, db.Pool(), countedSQL); got != "0 0 0 0" {
		t.Errorf("want 0 as the last value, the level, the stray and the removed sum, got %s", got)
	}
}
