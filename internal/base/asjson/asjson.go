// Package asjson reads the results of queries by way of JSON.
package asjson

import (
	"context"
	"encoding/json"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Row runs a query of one row, and returns its columns as the fields of T. They travel as JSON, so that one statement
// can return several lists.
func Row[T any](ctx context.Context, db fetch.DB, step, sql string, args ...any) (found T, err error) {
	text, err := fetch.Value[string](ctx, db, step, `SELECT to_json(whole)::text FROM (`+sql+`) whole`, args...)
	if err != nil {
		return found, err
	}
	err = json.Unmarshal([]byte(text), &found)
	return found, fetch.Wrap(step, err)
}

// List is Row for a query of any number of rows.
func List[T any](ctx context.Context, db fetch.DB, step, sql string, args ...any) ([]T, error) {
	found, err := Row[struct{ List []T }](ctx, db, step, `SELECT json_agg(listed) AS list FROM (`+sql+`) listed`, args...)
	return found.List, err
}
