package inspect

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// Records returns the items that f selects.
func Records(ctx context.Context, db machine.DB, f Filter) (found []*machine.Record, err error) {
	err = EachRecord(ctx, db, f, func(r *machine.Record) error { found = append(found, r); return nil })
	return found, err
}

// EachRecord calls do for each item that f selects. It holds only one in memory.
func EachRecord(ctx context.Context, db machine.DB, f Filter, do func(*machine.Record) error) error {
	payload, s := "o.payload", f.selection()
	if f.Brief {
		payload = "NULL::jsonb"
	}
	records := func(from string) string { return fmt.Sprintf(machine.RecordsSQL, payload, from, f.order(), f.Limit) }
	both := f.withPacked(s, records(s.items), records(packedRecordsSQL), f.Limit)
	rows, err := db.Query(ctx, `SELECT * FROM (`+both+`) r`+f.order()+` LIMIT `+strconv.Itoa(f.Limit), s.args...)
	if err != nil {
		return fmt.Errorf("read items: %w", err)
	}
	defer rows.Close()
	for rows.Next() {
		r, err := pgx.RowToAddrOfStructByName[machine.Record](rows)
		if err != nil {
			return fmt.Errorf("read items: %w", err)
		}
		if err := do(r); err != nil {
			return err
		}
	}
	return fetch.Wrap("read items", rows.Err())
}

// FindID returns the id of the item that a person names, by its id or by the identifier that the provider has.
//
// Errors: *NameError; ErrNotFound if no item has the identifier. FindID doesn't check that an id exists.
func FindID(ctx context.Context, db machine.DB, name string) (int64, error) {
	if id, err := strconv.ParseInt(name, 10, 64); err == nil && id > 0 {
		return id, nil
	}
	identity, ok := machine.ParseIdentifier(strings.ToLower(name))
	if !ok {
		return 0, &NameError{Name: name}
	}
	id, err := fetch.Value[int64](ctx, db, "find "+name, `
SELECT id FROM weir.items_by_id(ARRAY[weir.packed_id($1), (SELECT id FROM weir.by_identity($1) LIMIT 1)])
 ORDER BY id -- a later row may repeat a packed item
 LIMIT 1`, identity[:])
	if errors.Is(err, pgx.ErrNoRows) {
		return 0, fmt.Errorf("item %s: %w: it was never enqueued here, or was removed by weir gc", name, machine.ErrNotFound)
	}
	return id, err
}

// NameError reports a text that can't name any item.
type NameError struct{ Name string }

func (e *NameError) Error() string {
	return fmt.Sprintf("%q is neither an id nor an identifier: write a number, or weir_ and 64 hex digits", e.Name)
}
