package admin

import (
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
)

// tableLagFrom is the wait in an outbox table that counts as a standstill. Shorter ones are only seen for held rows.
const tableLagFrom = time.Minute

// readTableLags gives each lane the outbox table whose rows have waited longest for it.
func (db *Database) readTableLags(ctx context.Context, f *Flow) error {
	if !f.HasOutboxTables {
		return nil
	}
	tables, err := monitor.ReadTableLags(ctx, db, tableLagFrom, nil)
	for _, l := range f.Lanes {
		feeds := func(t monitor.TableLag) bool { return slices.Contains(t.Lanes, l.Lane) }
		if i := slices.IndexFunc(tables, feeds); i >= 0 {
			l.InTable = &tables[i]
		}
	}
	return err
}

// WaitingSince returns since when the lane's oldest event has waited, as an open item or in an outbox table, or nil.
func (l *Lane) WaitingSince() *time.Time {
	if l.InTable != nil && (l.Since == nil || l.InTable.Since.Before(*l.Since)) {
		return &l.InTable.Since
	}
	return l.Since
}

// StalledInTable reports whether rows for the lane have waited in an outbox table for long.
func (l *Lane) StalledInTable() bool {
	return l.InTable != nil && l.InTable.Seconds >= tableLagFrom.Seconds()
}
