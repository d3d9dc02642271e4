package admin

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/purpose"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/core/action"
	"github.com/weir-relay/weir/internal/core/control"
	"github.com/weir-relay/weir/machine"
)

// UnknownLane returns the InputError for a lane that isn't among all.
func UnknownLane(all purpose.Lanes, name string) error {
	return action.Inputf("neither the settings nor a relay has the lane %q. They have %s: correct the name, or --config",
		name, config.Some(slices.Sorted(maps.Keys(all))))
}

// OpenItems counts the items of a lane that aren't delivered yet.
type OpenItems struct {
	Waiting  int `json:"waiting"`
	Failed   int `json:"failed"` // of those that wait
	InFlight int `json:"in_flight"`
	// FirstAttempt is when the earliest of their horizons began; nil if none has.
	FirstAttempt *time.Time `json:"first_attempt_at,omitempty"`
}

const openItemsSQL = `
SELECT count(*) FILTER (WHERE NOT in_flight), count(last_error) FILTER (WHERE NOT in_flight),
       count(*) FILTER (WHERE in_flight), min(first_attempt_at)
  FROM (SELECT (lease_expires_at > now()) IS TRUE AS in_flight, last_error, first_attempt_at
          FROM weir.deliveries
         WHERE open AND exporter BETWEEN $1 AND $1
         ORDER BY exporter, id
         LIMIT nullif($2::bigint, 0)) d`

// ReadOpenItems counts among the oldest open items of a lane: most of them, or all if that is 0.
func ReadOpenItems(ctx context.Context, db machine.DB, lane string, most int) (o OpenItems, err error) {
	rows := fetch.Rows(ctx, db, "count the lane's items", openItemsSQL, lane, most)
	err = rows.One(&o.Waiting, &o.Failed, &o.InFlight, &o.FirstAttempt)
	return o, err
}

// PauseWords says who has paused a lane, as in "paused by ann since 2027-01-02T08:00:00Z (maintenance)".
func PauseWords(p *control.Pause) string {
	return sanitize.Line(fmt.Sprintf("paused by %s since %s (%s)", p.Actor, p.Since.UTC().Format(time.RFC3339), p.Reason))
}

// nextWithControls is next, with the pause that keeps a pending item back, or the retry that ends its wait.
func (db *Database) nextWithControls(ctx context.Context, r *machine.Record, fate Fate) []string {
	if r.State != machine.Pending {
		return db.next(ctx, r, fate)
	}
	controls, _ := control.Read(ctx, db) // the other advice is still right
	if p := controls[r.Exporter].Pause; p != nil {
		return []string{"Its lane is " + PauseWords(p) + ".", command("", "resume %s", sanitize.Argument(r.Exporter))}
	}
	lines := db.next(ctx, r, fate)
	if r.LastError == nil {
		return lines
	}
	return slices.Insert(lines, 1, command("try it now", "retry %d", r.ID))
}
