// Package control keeps what people tell all relays about a lane: to pause it, to try its items at once, or that
// its receiver bills. It also keeps the standing holds of tenants.
//
// weir.lane_controls is the truth. The claim itself refuses the items of a paused lane (machine/sql/claim.sql), so a pause
// changes no item, and doesn't depend on what a relay knows. Relays read the table only while items are due: to stop
// claiming in vain, and to end the waits that they hold in memory.
package control

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/machine"
)

// Paused is the reason in the status of a lane that a person has paused.
const Paused = "operator"

// Pause says who has paused a lane, and why.
type Pause struct {
	Lane   string    `json:"lane"`
	Since  time.Time `json:"since"`
	Actor  string    `json:"actor"`
	Reason string    `json:"reason"`
}

// Lane is what people have asked of one lane. The zero value is nothing.
type Lane struct {
	Pause    *Pause        // nil unless it is paused
	WokenAt  time.Time     // of the latest Wake or Resume
	WokenAgo time.Duration // by the database's clock
	Bills    bool          // see RecordBilling
}

const readSQL = `
SELECT exporter, paused_at, coalesce(paused_by, ''), coalesce(pause_reason, ''), woken_at, clock_timestamp(), bills
  FROM weir.lane_controls`

// Read returns the controls by lane.
func Read(ctx context.Context, db machine.DB) (map[string]Lane, error) {
	all := map[string]Lane{}
	var name, actor, reason string
	var paused, woken *time.Time
	var now time.Time
	var bills bool
	rows := fetch.Rows(ctx, db, "read which lanes are paused", readSQL)
	err := rows.Each([]any{&name, &paused, &actor, &reason, &woken, &now, &bills}, func() error {
		lane := Lane{Bills: bills}
		if paused != nil {
			lane.Pause = &Pause{Lane: name, Since: *paused, Actor: actor, Reason: reason}
		}
		if woken != nil {
			lane.WokenAt = *woken
			lane.WokenAgo = now.Sub(*woken)
		}
		all[name] = lane
		return nil
	})
	return all, err
}

const beginPauseSQL = `
INSERT INTO weir.lane_controls AS c (exporter, paused_at, paused_by, pause_reason)
VALUES ($1, clock_timestamp(), $2, $3)
    ON CONFLICT (exporter) DO UPDATE
   SET paused_at = excluded.paused_at,
       paused_by = excluded.paused_by,
       pause_reason = excluded.pause_reason
 WHERE c.paused_at IS NULL`

// BeginPause pauses a lane. It returns false if the lane is paused already.
func BeginPause(ctx context.Context, db machine.DB, lane string, by machine.Operator) (bool, error) {
	done, err := db.Exec(ctx, beginPauseSQL, lane, by.Actor, by.Reason)
	return done.RowsAffected() == 1, fetch.Wrap("pause the lane", err)
}

const resumeSQL = `
UPDATE weir.lane_controls
   SET paused_at = NULL,
       paused_by = NULL,
       pause_reason = NULL,
       woken_at = clock_timestamp()
 WHERE exporter = $1
   AND paused_at = $2`

// Resume ends a pause, and wakes its lane. It returns false if that pause has ended already.
func Resume(ctx context.Context, db machine.DB, p Pause) (bool, error) {
	done, err := db.Exec(ctx, resumeSQL, p.Lane, p.Since)
	return done.RowsAffected() == 1, fetch.Wrap("resume the lane", err)
}

const wakeSQL = `
INSERT INTO weir.lane_controls (exporter, woken_at)
SELECT lane, clock_timestamp() FROM unnest($1::text[]) lane GROUP BY lane ORDER BY lane
    ON CONFLICT (exporter) DO UPDATE SET woken_at = excluded.woken_at`

// Wake asks all relays to stop waiting for the destinations of some lanes, and to look for due items. It ends no pause.
func Wake(ctx context.Context, db machine.DB, lanes []string) error {
	_, err := db.Exec(ctx, wakeSQL, lanes)
	return fetch.Wrap("tell the relays to retry waiting items", err)
}

const recordBillingSQL = `
INSERT INTO weir.lane_controls (exporter, bills)
SELECT $1::text, true
 WHERE NOT EXISTS (SELECT FROM weir.lane_controls WHERE exporter = $1::text AND bills)
    ON CONFLICT (exporter) DO UPDATE SET bills = true`

// RecordBilling records which lanes of a relay say that they bill. No relay takes that back: it may only lack the
// setting, and the items that the lane has sent are still usage.
func RecordBilling(ctx context.Context, db machine.DB, r home.Relay) error {
	for name, lane := range sorted.Map(r.Lanes) {
		if !lane.Bills {
			continue
		}
		if _, err := db.Exec(ctx, recordBillingSQL, name); err != nil {
			return fetch.Wrap("record that the lane's items are billed", err)
		}
	}
	return nil
}
