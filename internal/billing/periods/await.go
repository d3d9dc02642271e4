package periods

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// awaitSQL keeps the state visible. If the database has learnt for itself until now, it has been waiting from now on.
const awaitSQL = `
INSERT INTO weir.audits AS a (kind, next_at, result)
VALUES ($1, now(), jsonb_build_object('from', $2::text, 'every', $3::bigint, 'awaited', now())::json)
    ON CONFLICT (kind) DO UPDATE
   SET next_at = now(),
       result = CASE WHEN a.result ->> 'from' IS NULL THEN (coalesce(a.result::jsonb, '{}') - 'behind' || excluded.result::jsonb)::json
                     ELSE (a.result::jsonb || jsonb_build_object('from', $2::text))::json END`

// Await notes in a database that isn't the first that it expects a lane's periods from the first one, every interval. So its State
// tells when none arrive.
func Await(ctx context.Context, db machine.DB, lane, first string, interval time.Duration) error {
	_, err := db.Exec(ctx, awaitSQL, kind+lane, first, int64(interval))
	return fetch.Wrap("record that this database waits for billing periods", err)
}

// Unheard returns for how long the first database has given this one nothing, or 0 if that is as it should be.
func (s *State) Unheard() time.Duration {
	since := s.Given
	if since.IsZero() {
		since = s.Awaited
	}
	if age := s.Now.Sub(since); s.From != "" && age > 2*s.Every+time.Minute {
		return age
	}
	return 0
}
