package outboxtable

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// The sequence is read after the statement's snapshot was taken, so it has given all values that were drawn for these rows.
const undrawnValuesSQL = `
SELECT EXISTS (SELECT FROM %s WHERE %s > (SELECT last_value - (NOT is_called)::int FROM %s))`

// hasUndrawnValues reports whether order_by's column has, or lately had, a value that its sequence never gave.
func (e Entry) hasUndrawnValues(ctx context.Context, db fetch.DB, facts tableFacts) (bool, error) {
	if facts.MovedUndrawn || !facts.Serial || !facts.Readable {
		return facts.MovedUndrawn, nil
	}
	column := pgx.Identifier{e.orderColumn()}.Sanitize()
	rows := e.Table
	if !facts.WholeIndex {
		rows = fmt.Sprintf("(SELECT %s FROM %s LIMIT 100000) sample", column, e.Table)
	}
	sql := fmt.Sprintf(undrawnValuesSQL, rows, column, facts.OrderSequence)
	return fetch.Value[bool](ctx, db, "compare "+e.Table+" with its sequence", sql)
}
