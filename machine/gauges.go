package machine

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// oldestSQL selects the age in seconds and the id of the oldest open item of exporter e.name. It reads one row. If the
// item came from an application's own outbox table, the age includes the time that it waited there.
const oldestSQL = `
       SELECT extract(epoch FROM clock_timestamp() - o.since)::float8, d.id
         FROM weir.deliveries d
        CROSS JOIN LATERAL (SELECT CASE WHEN isfinite(o.due_at) THEN o.due_at ELSE o.inserted_at END AS since
                              FROM weir.outbox o WHERE o.id = d.id LIMIT 1) o
        WHERE (d.exporter, d.id) >= (e.name, e.start) AND d.exporter <= e.name
          AND d.open
        ORDER BY d.exporter, d.id
        LIMIT 1`

// age converts an age in seconds to a duration. A negative age, which a clock that was set back can cause, becomes 0.
func age(seconds float64) time.Duration { return max(0, fromSeconds(seconds)) }

// Oldest returns the age of the oldest open item of each exporter that has any.
func (s *Store) Oldest(ctx context.Context, exporters []string) (map[string]time.Duration, error) {
	ages := make(map[string]time.Duration)
	var exporter string
	var seconds float64
	lanes, arg := s.lanesFrom(exporters...)
	err := fetch.Rows(ctx, s.db, "find the oldest unsent item", `
SELECT e.name, o.age
  FROM `+lanes+`
 CROSS JOIN LATERAL (`+oldestSQL+`) o (age)`, arg).Each([]any{&exporter, &seconds}, func() error {
		ages[exporter] = age(seconds)
		return nil
	})
	return ages, err
}

// maxOverdueScan limits how many of the oldest open items Overdue reads.
const maxOverdueScan = 1000

// Overdue returns one of the oldest open items of exporter that has been due for longer than d, or 0 if there is none.
func (s *Store) Overdue(ctx context.Context, exporter string, d time.Duration) (id int64, err error) {
	lanes, arg := s.lanesFrom(exporter)
	return fetch.Value[int64](ctx, s.db, "look for overdue items", `
SELECT coalesce(min(id), 0)
  FROM `+lanes+`, LATERAL
       (SELECT d.id, d.state, d.next_attempt_at, d.lease_expires_at
          FROM weir.deliveries d
         WHERE (d.exporter, d.id) >= (e.name, e.start) AND d.exporter <= e.name AND d.open
         ORDER BY d.exporter, d.id
         LIMIT $3) d
 WHERE CASE state WHEN 'leased' THEN lease_expires_at ELSE next_attempt_at END < clock_timestamp() - $2 * interval '1 second'`,
		arg, toSeconds(d), maxOverdueScan)
}
