package imported

import (
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/usage"
)

// This file finds twins: lines that weir doesn't recognise, but that equal a row of weir.usage which an earlier import
// may have recorded: under another name, under another id, or under one that is forgotten.
//
// Between two files that both have ids, those decide, unless every unknown line of the times that they share has a twin.

// ahead is how long after it was recorded an event may be dated.
const ahead = int64(24 * time.Hour / time.Microsecond)

// exposed reports whether lines of a class with these times can be recorded, and can have twins.
func (l *Ledger) exposed(class int, s Span) bool {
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
	weak       []bool // only Ledger.alike covers the line
	span       Span   // of the other lines
}

// Note adds a line to t, if it can have a twin.
func (l *Ledger) Note(t *Twins, line int, e *usage.Event, content int64, recognised bool) {
	at := spanOf(e)
	exposed, alike := l.exposed(classOf(e), at), l.alike.overlaps(at)
	switch {
	case recognised && (alike || l.exposed(lines, at) || l.exposed(ids, at)):
		t.recognised = append(t.recognised, content)
	case !recognised && (alike || exposed):
		t.contents, t.lines, t.weak = append(t.contents, content), append(t.lines, line), append(t.weak, !exposed)
		t.span = t.span.join(at)
	}
}

const (
	equalSQL = `SELECT content, copies FROM weir.equal_usage($1, $2, $3, $4)`
	namesSQL = `
SELECT ARRAY(SELECT name
               FROM weir.imported_events($1, '{}')
              WHERE kind = 'line' AND content IN (SELECT unnest($2::bigint[]))
              GROUP BY name
              ORDER BY count(*) DESC, name
              LIMIT 10)`
)

// Find returns the lines that equal more rows than the recognised lines account for, and the other names that have
// such events without ids, those with the most first. It reads weir.usage once.
func (l *Ledger) Find(ctx context.Context, db *connect.Pool, t *Twins) (found []int, names []string, err error) {
	if t.lines == nil {
		return nil, nil, nil
	}
	covered := l.covered[lines].join(l.covered[ids]).join(l.alike)
	named := pgtype.Range[time.Time]{Lower: time.UnixMicro(covered.From), Upper: time.UnixMicro(covered.To),
		LowerType: pgtype.Inclusive, UpperType: pgtype.Inclusive, Valid: true}
	rows := fetch.Rows(ctx, db, "look for recorded usage that equals these lines", equalSQL,
		t.contents, time.UnixMicro(t.span.From), time.UnixMicro(t.span.To), named)
	for _, r := range l.reversals { // its row, and the one that it takes back
		t.recognised = append(t.recognised, r.content, r.content)
	}
	slices.Sort(t.recognised)
	var spare []int64
	var content int64
	var copies int
	err = rows.Each([]any{&content, &copies}, func() error {
		first, _ := slices.BinarySearch(t.recognised, content)
		if last := first + copies - 1; last >= len(t.recognised) || t.recognised[last] != content {
			spare = append(spare, content)
		}
		return nil
	})
	slices.Sort(spare)
	equal, all := make([]bool, len(t.contents)), true
	for i, content := range t.contents {
		_, equal[i] = slices.BinarySearch(spare, content)
		all = all && (equal[i] || !t.weak[i])
	}
	for i, line := range t.lines {
		if equal[i] && (all || !t.weak[i]) {
			found = append(found, line)
		}
	}
	if err == nil && found != nil {
		err = db.QueryRow(ctx, namesSQL, l.others, spare).Scan(&names)
	}
	return found, names, err
}
