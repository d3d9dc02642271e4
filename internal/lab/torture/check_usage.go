package torture

import (
	"context"
	"fmt"
)

// checkUsage is the part of make torture's check that compares the raw usage of the producers with weir's audit, after
// the counted partitions are gone: what they had must still be in it.
func (w *world) checkUsage(ctx context.Context) {
	if err := w.trim(ctx); err != nil {
		w.fail("remove counted usage: %w", err)
	}
	var audits []struct {
		Meter, Value, Total, Emitted string
		Rows, Counted                int
		CountedValue                 string `json:"counted_value"`
		ItemsValue                   string `json:"items_value"`
	}
	if err := w.weir(ctx, &audits, "usage", "audit"); err != nil {
		w.fail("harness: %w", err)
		return
	}
	m := &w.metered
	w.journal.note("%d rows of usage with a sum of %d; the audit says %+v", m.rows, m.value, audits)
	value := fmt.Sprint(m.value)
	if len(audits) != 1 {
		w.fail("usage: want one meter, got %+v", audits)
		return
	}
	if a := audits[0]; a.Rows != m.rows || a.Counted != m.rows || a.Value != value || a.CountedValue != value || a.Total != value || a.Emitted != value || a.ItemsValue != value {
		w.fail("usage: %d rows with a sum of %s were committed, and the audit says %+v", m.rows, value, a)
	}
}

// usageLeft returns an error if something isn't counted or emitted yet.
func (w *world) usageLeft(ctx context.Context) error {
	var left, due int
	err := w.db().QueryRow(ctx, `
SELECT (SELECT count(*) FROM weir.usage u WHERE NOT pg_visible_in_snapshot(u.xact, c.snapshot)),
       (SELECT count(*) FROM weir.windows WHERE next_at IS NOT NULL)
  FROM weir.cursors c`).Scan(&left, &due)
	if err != nil || left+due > 0 {
		return fmt.Errorf("%d rows of usage aren't counted, and %d windows are due (%v)", left, due, err)
	}
	return nil
}
