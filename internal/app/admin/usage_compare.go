package admin

import (
	"context"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/core/action"
	"github.com/weir-relay/weir/reconcile"
	"github.com/weir-relay/weir/usage/count"
)

// Reporters is weir's count beside what other jobs have reported.
type Reporters struct {
	Lanes []LaneReporters `json:"lanes"`
	// Late is the latest usage that arrived after a cutover, for a time before it. LateWindows counts all of it.
	Late        []count.Overdue `json:"late"`
	LateWindows int64           `json:"late_windows"`
}

// LaneReporters is the result for one lane.
type LaneReporters struct {
	Lane string `json:"lane"`
	*reconcile.Reporters
}

// Differing returns the number of hours that differ.
func (r *Reporters) Differing() (n int) {
	for _, l := range r.Lanes {
		for _, s := range l.Series {
			n += len(s.Differ) + len(s.Doubled)
		}
	}
	return n
}

// CompareReporters compares the meters that have cutovers with the provider's sums, in one lane or in all.
func (db *Database) CompareReporters(ctx context.Context, lane string, q reconcile.Query) (*Reporters, error) {
	if lane != "" && !db.Settings.Bills(lane) {
		return nil, action.Inputf("there is no lane %s whose provider has sums: weir config show lists the lanes", lane)
	}
	found := &Reporters{Lanes: []LaneReporters{}, Late: []count.Overdue{}}
	for _, name := range db.BillingLanes(lane) {
		reconciler, err := db.reconciler(db.Pool, name)
		if err != nil {
			return nil, err
		}
		compared, err := reconciler.CompareReporters(ctx, q)
		if err != nil {
			return nil, fmt.Errorf("lane %s: %w", name, err)
		}
		if len(compared.Series)+compared.Skipped > 0 {
			found.Lanes = append(found.Lanes, LaneReporters{name, compared})
		}
	}
	for _, d := range db.All {
		late, err := count.ReadOverdue(ctx, d.Pool, 35*24*time.Hour, 100)
		if err != nil {
			return nil, d.Wrap(err)
		}
		if found.Late = append(found.Late, late...); len(late) > 0 {
			found.LateWindows += late[0].Of
		}
	}
	return found, nil
}
