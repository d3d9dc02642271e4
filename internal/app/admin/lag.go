package admin

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/delivery/outboxtable"
)

const (
	// tableLagFrom is the wait in an outbox table that counts as a standstill.
	tableLagFrom = time.Minute
	// idleMoverSilence is how long a mover without rows may take to record that its table is empty. Until then, a row
	// that has no time of its own may be new. Held rows, and the items of a backlog, show their wait at once.
	idleMoverSilence = 150 * time.Second
)

// readTableLags gives each lane the outbox table whose rows have waited longest for it.
func (db *Database) readTableLags(ctx context.Context, f *Flow) error {
	if !f.HasOutboxTables {
		return nil
	}
	var overlook time.Duration
	if f.Runs() {
		overlook = idleMoverSilence
	}
	tables, err := outboxtable.ReadTableLags(ctx, db, overlook, nil)
	for _, l := range f.Lanes {
		feeds := func(t outboxtable.TableLag) bool { return slices.Contains(t.Lanes, l.Lane) }
		if i := slices.IndexFunc(tables, feeds); i >= 0 {
			l.InTable = &tables[i]
		}
	}
	return err
}

// readUsageLags gives each lane the wait of its raw usage.
func (db *Database) readUsageLags(ctx context.Context, f *Flow) error {
	if !f.HasEarlyMeters {
		return nil
	}
	lags, err := count.ReadUsageLags(ctx, db, time.Time{})
	for _, l := range f.Lanes {
		if i := slices.IndexFunc(lags, func(u count.UsageLag) bool { return u.Lane == l.Lane }); i >= 0 {
			l.InUsage = &lags[i]
		}
	}
	return err
}

// noteUnreadLag takes the result of reading a part of the lag. A missing privilege is no problem: a role needs none on the
// outbox tables unless it moves their rows.
func (f *Flow) noteUnreadLag(err error) {
	if err == nil {
		return
	}
	f.LagUnknown = true
	if f.BacklogErr == nil && !pgerr.Missing(err) {
		f.BacklogErr = err
	}
}

// WaitingSince returns since when the lane's oldest event has waited, or nil: as an open item, in an outbox table, or as
// overdue usage.
func (l *Lane) WaitingSince() *time.Time {
	since := l.Since
	if l.InTable != nil {
		since = earliest(since, &l.InTable.Since)
	}
	if l.InUsage != nil {
		since = earliest(since, &l.InUsage.Since)
	}
	return since
}

// SecondsBeforeItems returns how long the oldest event has waited that isn't an item yet, and whether there is one.
func (l *Lane) SecondsBeforeItems() (seconds float64, waits bool) {
	if l.InTable != nil {
		seconds = l.InTable.Seconds
	}
	if l.InUsage != nil {
		seconds = max(seconds, l.InUsage.Seconds)
	}
	return seconds, l.InTable != nil || l.InUsage != nil
}

// StalledInTable reports whether rows for the lane have waited in an outbox table for long.
func (l *Lane) StalledInTable() bool {
	return l.InTable != nil && l.InTable.Seconds >= tableLagFrom.Seconds()
}

// TableNotes returns a note on each outbox table whose rows are held or stalled, since no list of items has those rows.
// It returns none if the tables can't be read: the list is still right, and the status reports the error.
func (db *Database) TableNotes(ctx context.Context) []string {
	tables, err := outboxtable.ReadTableLags(ctx, db, idleMoverSilence, nil)
	if err != nil {
		return nil
	}
	var notes []string
	for _, t := range tables {
		waited := units.Age(time.Duration(t.Seconds * float64(time.Second)))
		notes = append(notes, fmt.Sprintf(
			"Rows of the outbox table `%s` aren't queued for sending yet, and have waited for up to %s. "+
				"`weir subscriptions` says why.",
			t.Table, waited))
	}
	return notes
}
