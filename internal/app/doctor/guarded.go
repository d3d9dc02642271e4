package doctor

import (
	"context"

	"github.com/weir-relay/weir/internal/base/catalog"
)

// guarded warns if the table behind a view of the schema weir lacks the triggers that record escaped rows. No migration
// adds them, since that locks the application's table.
func (d *Doctor) guarded(ctx context.Context, check, view string) {
	var has bool
	if err := d.db.QueryRow(ctx, `SELECT $1 IN (`+catalog.Guarded+`)`, view).Scan(&has); err != nil {
		d.trouble(check, err)
	} else if !has {
		d.add(check, Warn, "as the table's owner, run SELECT weir.guard('"+view+"'): see docs/tables.md",
			"weir.%s: its table lacks weir's triggers, so rows that are copied, changed or deleted can escape unnoticed", view)
	}
}
