package ledger

import (
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/weir-relay/weir/internal/base/connect"
)

// This file finds twins: lines that weir doesn't recognise, but that equal a row of weir.usage which an earlier import
// of the file may have recorded, under another id or under one that is forgotten.

// Span is the times from the first to the last of some events, in microseconds since 1970. The zero Span is empty.
type Span struct{ From, To int64 }

// Add widens the span to include a time.
func (s *Span) Add(at time.Time) {
	if t := at.UnixMicro(); *s == (Span{}) {
		*s = Span{t, t}
	} else {
		*s = Span{min(s.From, t), max(s.To, t)}
	}
}

func (s Span) overlaps(o Span) bool {
	return s != Span{} && o != Span{} && s.From <= o.To && o.From <= s.To
}

// exposed reports whether lines with these times can be recorded, and can have twins.
func (l *Ledger) exposed(s Span) bool {
	const ahead = int64(24 * time.Hour / time.Microsecond) // an event may be dated after it was recorded
	if s.From < l.forgotten && l.Backfill {
		return true
	}
	return s.To >= l.forgotten && (l.named.overlaps(s) || l.unnamed != 0 && s.From < l.unnamed+ahead)
}

// Twins collects the lines of a file that can have twins. It takes up to 24 bytes for each.
type Twins struct {
	recognised []int64 // contents
	contents   []int64 // of the other lines
	lines      []int
	span       Span // of the other lines
}

// Note adds a line to t, if it can have a twin.
func (l *Ledger) Note(t *Twins, line int, at time.Time, content int64, recognised bool) {
	switch {
	case !l.exposed(Span{at.UnixMicro(), at.UnixMicro()}):
	case recognised:
		t.recognised = append(t.recognised, content)
	default:
		t.contents, t.lines = append(t.contents, content), append(t.lines, line)
		t.span.Add(at)
	}
}

const equalSQL = `SELECT content, copies FROM weir.equal_usage($1, $2, $3, $4)`

// Find returns the lines that equal more rows than the recognised lines account for. It reads weir.usage once.
func (l *Ledger) Find(ctx context.Context, db *connect.Pool, t *Twins) (lines []int, err error) {
	if t.lines == nil {
		return nil, nil
	}
	named := pgtype.Range[time.Time]{Lower: time.UnixMicro(l.named.From), Upper: time.UnixMicro(l.named.To),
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
		if _, found := slices.BinarySearch(spare, content); found {
			lines = append(lines, t.lines[i])
		}
	}
	return lines, err
}
