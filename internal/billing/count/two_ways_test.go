package count

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The answer tells the copies by their rows, however long a person takes.
func TestRowsAreKeptUntilTwoWaysAreAnswered(t *testing.T) {
	pgtest.Long(t)
	db := pgtest.Migrated(t)
	full(t, db, "usage_a", 10)
	db.Exec(t, `INSERT INTO weir.two_ways (meter, since) VALUES ('api', '2019-12-31Z')`)
	c := &Counter{Cutter: *cutter(t, db.URL()), Keep: time.Hour}
	for _, want := range []string{"10", "0"} {
		err := c.trim(t.Context(), time.Millisecond)
		if got := text(t, db.Pool(), `SELECT count(*)::text FROM weir.usage`); got != want || err != nil {
			t.Fatalf("want %s rows, got %s, %v", want, got, err)
		}
		db.Exec(t, `SELECT weir.settle_two_ways('api', true, now())`)
	}
}
