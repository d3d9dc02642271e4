package ledger

import (
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/usage"
)

// This file finds twins: lines that weir doesn't recognise, but that equal a row of weir.usage which an earlier import
// may have recorded: under another name, under another id, or under one that is forgotten.

// exposed reports whether lines of a class with these times can be recorded, and can have twins.
func (l *Ledger) exposed(class int, s Span) bool {
	const ahead = int64(24 * time.Hour / time.Microsecond) // an event may be dated after it was recorded
	switch {
	case s == Span{}:
		return false
	case s.From < l.forgotten && l.Backfill:
		return true
	}
	return s.To >= l.forgotten && (l.covered[class].overlaps(s) || l.unnamed != 0 && s.From < l.unnamed+ahead)
}

// Twins collects the lines of a file that can have twins. It takes up to 24 bytes for each.
type Twins struct {
	recognised []int64 // contents
	contents   []int64 // of the other lines
	lines      []int
	span       Span // of the other lines
}

// Note adds a line to t, if it can have a twin.
func (l *Ledger) Note(t *Twins, line int, e *usage.Event, content int64, recognised bool) {
	switch at := spanOf(e); {
	case recognised && (l.exposed(lines, at) || l.exposed(ids, at)):
		t.recognised = append(t.recognised, content)
	case !recognised && l.exposed(classOf(e), at):
		t.contents, t.lines = append(t.contents, content), append(t.lines, line)
		t.span = t.span.join(at)
	}
}

const equalSQL = `SELECT content, copies FROM weir.equal_usage($1, $2, $3, $4)`

// Find returns the lines that equal more rows than the recognised lines account for. It reads weir.usage once.
func (l *Ledger) Find(ctx context.Context, db *connect.Pool, t *Twins) (found []int, err error) {
	if t.lines == nil {
		return nil, nil
	}
	covered := l.covered[lines].join(l.covered[ids])
	named := pgtype.Range[time.Time]{Lower: time.UnixMicro(covered.From), Upper: time.UnixMicro(covered.To),
		LowerType: pgtype.Inclusive, UpperType: pgtype.Inclusive, Valid: true}
	rows, err := db.Query(ctx, equalSQL, t.contents, time.UnixMicro(t.span.From), time.UnixMicro(t.span.To), named)
	if err != nil {
		return nil, err
	}
	slices.Sort(t.recognised)
	var spare []int64
	var content int64
	var copies int
	_, err = pgx.ForEachRow(rows, []any{&content, &copies}, func() error {
		first, _ := slices.BinarySearch(t.recognised, content)
		if last := first + copies - 1; last >= len(t.recognised) || t.recognised[last] != content {
			spare = append(spare, content)
		}
		return nil
	})
	slices.Sort(spare)
	for i, content := range t.contents {
		if _, equal := slices.BinarySearch(spare, content); equal {
			found = append(found, t.lines[i])
		}
	}
	return found, err
}
