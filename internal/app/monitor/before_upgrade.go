package monitor

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// The statements of this file must work on the schema of release 0.11.0.

const metersWithLevelsSQL = `
SELECT meter
  FROM (SELECT DISTINCT ON (meter) meter, aggregate FROM weir.meters ORDER BY meter, valid_from DESC) m
 WHERE aggregate = 'time_weighted' AND EXISTS (SELECT FROM weir.levels l WHERE l.meter = m.meter AND level <> 0)`

// MetersWithLevels returns the stored time-weighted meters that have levels.
func MetersWithLevels(ctx context.Context, db fetch.DB) ([]string, error) {
	return fetch.Values[string](ctx, db, "look for time-weighted meters that are in use", metersWithLevelsSQL)
}

const futureCorrectionsSQL = `
SELECT id::text
  FROM weir.deliveries d
  JOIN weir.outbox o USING (id)
 WHERE d.attention AND d.state = 'quarantined' AND d.last_error LIKE '%in the future%' AND o.payload ->> 'value' LIKE '-%'
 ORDER BY o.id`

// FutureCorrections returns the ids of the negative items that are quarantined for a date in the future.
func FutureCorrections(ctx context.Context, db fetch.DB) ([]string, error) {
	return fetch.Values[string](ctx, db, "look for corrections of future usage", futureCorrectionsSQL)
}

// HasRepeats reports whether weir has taken back usage of an entry of usage.tables, because it was billed twice.
func HasRepeats(ctx context.Context, db fetch.DB, entry string) (bool, error) {
	return fetch.Value[bool](ctx, db, "look for usage that was counted twice",
		`SELECT EXISTS (SELECT FROM weir.repeated_usage WHERE source = $1)`, entry)
}
