package invoices

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
)

// newItemsSQL returns the items of sums and counts since a time. The fourth part of their name is their window's end.
const newItemsSQL = `
SELECT tenant_key, subject_ref, (payload ->> 'value')::float8, inserted_at, (payload ->> 'timestamp')::timestamptz,
       split_part(subject_ref, '/', 4)::timestamptz
  FROM weir.items
 WHERE subject_kind = 'window' AND payload ->> 'meter' IN ('sum', 'count') AND inserted_at >= $1`

// item is a row of newItemsSQL.
type item struct {
	Tenant, Name            string
	Value                   float64
	Made, Dated, WindowEnds time.Time
}

// onlyDigits reports whether an item has nothing but the last digits of a float.
func (it item) onlyDigits() bool { return it.Value != 0 && max(it.Value, -it.Value) < 1e-9 }

// checkItems checks what a healthy run has made of flushes, floats and rows that are dated ahead.
func (w *world) checkItems(ctx context.Context, u run) error {
	if u.fault != healthy {
		return nil
	}
	rows, _ := w.db.Query(ctx, newItemsSQL, u.at) // the rows have the error
	items, err := pgx.CollectRows(rows, pgx.RowToStructByPos[item])
	if err != nil {
		return err
	}
	for _, it := range items {
		if it.Dated.After(it.Made) {
			w.wrong = append(w.wrong, fmt.Errorf("%s: it is dated after it was made: %+v", wrongItem, it))
		}
		if it.onlyDigits() && it.Made.Before(it.WindowEnds) && !slices.Contains(w.flushed, it.Tenant) {
			w.wrong = append(w.wrong, fmt.Errorf("%s: its digits haven't waited: %+v", wrongItem, it))
		}
	}
	w.flushed = nil
	var waiting int
	if err := w.db.QueryRow(ctx, `SELECT count(*) FROM weir.flushes WHERE held IS NULL`).Scan(&waiting); err != nil {
		return err
	}
	if waiting > 0 {
		w.wrong = append(w.wrong, fmt.Errorf("%d flushes still wait after the run at %s", waiting, stamp(u.at)))
	}
	return nil
}
