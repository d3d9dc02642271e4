package ingest

import (
	"context"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// This file removes the ids of old events, by which repeated events are recognised.

// page is how many events one statement of Forget removes: few enough to hold no lock for long.
const page = 10_000

const (
	// advanceSQL says that events from before the window may be forgotten, if there are any.
	advanceSQL = `
UPDATE weir.usage_memory m
   SET since = clock_timestamp() - $1::bigint * interval '1 microsecond'
 WHERE EXISTS (SELECT FROM weir.usage_events WHERE at < clock_timestamp() - $1::bigint * interval '1 microsecond')
   AND since < clock_timestamp() - $1::bigint * interval '1 microsecond'`

	forgetSQL = `
DELETE FROM weir.usage_events
 WHERE ctid = ANY (ARRAY(
       SELECT ctid
         FROM weir.usage_events
        WHERE at < (SELECT since FROM weir.usage_memory)
        ORDER BY at
        LIMIT $1))`
)

// Forget removes the ids of events that were recorded, and happened, longer than window ago, and returns how many. From
// then on an event from before the window may be a repeat although its id is unknown.
//
// db must be a pool. The first statement must have committed before an id is removed: weir.record_events() relies on it.
func Forget(ctx context.Context, db fetch.Writer, window time.Duration) (n int64, err error) {
	if _, err := db.Exec(ctx, advanceSQL, window.Microseconds()); err != nil {
		return 0, fmt.Errorf("forget events: %w", err)
	}
	for {
		tag, err := db.Exec(ctx, forgetSQL, page)
		if err != nil {
			return n, fmt.Errorf("forget events: %w", err)
		}
		if n += tag.RowsAffected(); tag.RowsAffected() < page {
			return n, nil
		}
	}
}
