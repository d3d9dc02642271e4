package periods

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

const lastStatesSQL = `
SELECT coalesce(json_object_agg(substr(kind, length($1) + 1), result), '{}')
  FROM weir.audits
 WHERE starts_with(kind, $1) AND result IS NOT NULL`

// LastStates returns the state of each lane after its last round, however long ago that was.
func LastStates(ctx context.Context, db fetch.DB) (map[string]State, error) {
	return fetch.Value[map[string]State](ctx, db, "load the progress of reading billing periods", lastStatesSQL, kind)
}

// ReadAt returns when all subscriptions, or all their changes, were last read. It is zero if they never were.
func (s State) ReadAt() time.Time {
	if s.Blind == "" && s.Followed.After(s.Listed) {
		return s.Followed
	}
	return s.Listed
}
