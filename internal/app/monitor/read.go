package monitor

import (
	"context"
	"encoding/json"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// read runs a query of one row, and returns its columns as the fields of T. They travel as JSON, so that one statement
// can return several lists.
func read[T any](ctx context.Context, db machine.DB, step, sql string, args ...any) (found T, err error) {
	text, err := fetch.Value[string](ctx, db, step, `SELECT to_json(whole)::text FROM (`+sql+`) whole`, args...)
	if err != nil {
		return found, err
	}
	err = json.Unmarshal([]byte(text), &found)
	return found, fetch.Wrap(step, err)
}

// list is read for a query of any number of rows.
func list[T any](ctx context.Context, db machine.DB, step, sql string, args ...any) ([]T, error) {
	found, err := read[struct{ List []T }](ctx, db, step, `SELECT json_agg(listed) AS list FROM (`+sql+`) listed`, args...)
	return found.List, err
}

// Most is how many rows a read counts. A count that has reached it means: at least so many.
const Most = 5000
