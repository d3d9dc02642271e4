package takeover

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/machine"
)

// Relay is a row of weir.relays, as a check has found it.
type Relay struct {
	Owner      string
	StartedAt  time.Time     // identifies the process
	LockIsFree bool          // it has a life lock, and no session holds it
	Silence    time.Duration // since it last reported
	Lanes      map[string]home.Lane
}

// relaysSQL returns the relays that nobody has found dead yet. To test a lock, it tries to take it until the end of the
// statement, which waits for nobody. That says nothing about the relay's own lock, which this session holds.
const relaysSQL = `
SELECT owner, started_at,
       CASE WHEN started_at = $1 THEN false
            ELSE coalesce(pg_try_advisory_xact_lock($2::int, jsonb_path_query_first(lanes, '$.*.takeover.lock')::int), false)
       END,
       clock_timestamp() - seen_at, lanes
  FROM weir.relays
 WHERE seen_at > clock_timestamp() - $3::interval
   AND NOT lanes @? '$.*.takeover.done'`

// ReadRelays returns the rows of all relays that may be alive, including the one that has started at myStart.
func ReadRelays(ctx context.Context, db machine.DB, myStart time.Time) ([]Relay, error) {
	rows := fetch.Rows(ctx, db, "check the relays", relaysSQL, myStart, connect.LifeLockClass, home.PresentFor)
	return fetch.Fields(rows, func(r *Relay) []any { return []any{&r.Owner, &r.StartedAt, &r.LockIsFree, &r.Silence, &r.Lanes} })
}

// markSQL keeps the row, by which weir status knows of a relay that has died and wasn't replaced. The mark stands in lanes,
// so that a relay of any release removes it with its next report.
const markSQL = `
UPDATE weir.relays
   SET lanes = (SELECT jsonb_object_agg(name, jsonb_set(lane, '{takeover,done}', 'true'))
                  FROM jsonb_each(lanes) AS l (name, lane))
 WHERE owner = $1
   AND started_at = $2
   AND NOT lanes @? '$.*.takeover.done'
   AND $3 IN ('', ` + machine.HistorySQL + `)`

// markTakenOver marks the row of a dead relay. It returns false if another relay was first, or if the database has left
// the history: a new one may lack that relay's claims.
func markTakenOver(ctx context.Context, db machine.DB, dead Relay, history string) (marked bool, err error) {
	done, err := db.Exec(ctx, markSQL, dead.Owner, dead.StartedAt, history)
	return done.RowsAffected() == 1, fetch.Wrap("mark a dead relay", err)
}
