package usage

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"math/big"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
)

// Copy records events as part of tx by COPY, which is the fastest way for thousands of events, and returns how many. It
// holds one of them in memory at a time. They can't have IDs.
//
// An error that wraps a *FieldError names the first event that can't be stored. Any error has aborted tx.
func Copy(ctx context.Context, tx pgx.Tx, events iter.Seq[Event]) (int64, error) {
	var now time.Time // COPY has no default for single rows
	if err := tx.QueryRow(ctx, `SELECT now()`).Scan(&now); err != nil {
		return 0, fmt.Errorf("copy usage: %w", err)
	}
	next, stop := iter.Pull(events)
	defer stop()
	var invalid error // the driver's error has only its text
	index := -1
	n, err := tx.CopyFrom(ctx, pgx.Identifier{"weir", "usage"},
		[]string{"tenant_key", "meter", "value", "at", "dimensions", "key"},
		pgx.CopyFromFunc(func() ([]any, error) {
			e, more := next()
			if !more {
				return nil, nil
			}
			index++
			if err := e.copyable(); err != nil {
				invalid = fmt.Errorf("event %d: %w", index, err)
				return nil, invalid
			}
			return e.row(now), nil
		}))
	if err = cmp.Or(invalid, err); err != nil {
		return 0, fmt.Errorf("copy usage: %w", err)
	}
	return n, nil
}

// copyable checks an event for Copy.
func (e Event) copyable() error {
	if e.ID != "" {
		return &FieldError{"event_id", "is set, but Copy can't check ids for repeats: use Record"}
	}
	return e.Validate()
}

// row returns the columns of an event without an ID, with their defaults.
func (e Event) row(now time.Time) []any {
	at, dimensions, key := exact(e.At), e.Dimensions, any(nil)
	if at.IsZero() {
		at = now
	}
	if dimensions == nil {
		dimensions = map[string]string{}
	}
	if e.Key != "" {
		key = e.Key
	}
	return []any{e.TenantKey, e.Meter, numeric(cmp.Or(e.Value, "1")), at, dimensions, key}
}

// numeric converts a valid value for the driver, which can't read exponents.
func numeric(value string) pgtype.Numeric {
	if value == Null {
		return pgtype.Numeric{}
	}
	n, _ := parseNumber(value)
	n = n.rounded()
	digits, _ := new(big.Int).SetString(n.sign+n.whole+n.decimals, 10)
	return pgtype.Numeric{Int: digits, Exp: int32(n.exponent - len(n.decimals)), Valid: true}
}
