package outboxtable

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// ReadEmptied is Settings.Emptied for the entries that a database has.
func ReadEmptied(ctx context.Context, db fetch.DB) ([]string, error) {
	const sql = `SELECT relation FROM weir.outbox_tables WHERE NOT settings ? 'set'`
	return fetch.Values[string](ctx, db, "read weir.outbox_tables", sql)
}

// Emptied returns the tables whose rows are deleted once they are moved.
func (s Settings) Emptied() (tables []string) {
	for _, e := range s.Tables() {
		if e.deletes() {
			tables = append(tables, e.Table)
		}
	}
	return tables
}
