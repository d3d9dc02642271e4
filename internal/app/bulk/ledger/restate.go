package ledger

import (
	"context"
	"fmt"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/usage"
)

// This file finds what a file that restates earlier ones has to be compared with.

// Trace is what weir remembers of an event.
type Trace struct {
	Content int64
	Sign    Sign
}

// DifferenceSource returns the source of the difference that follows the earlier ones of an event with an id. It has
// that id too, so files of all names find it, and only one import can record it.
func DifferenceSource(source string, sign Sign, earlier []Trace) string {
	n := 1
	for _, t := range earlier {
		if t.Sign == sign {
			n++
		}
	}
	return fmt.Sprintf("%s difference=%c%d", source, sign, n)
}

// Differences returns the differences that are recorded for each event with an id.
func (l *Ledger) Differences(ctx context.Context, db *connect.Pool, b *Batch) ([][]Trace, error) {
	all := make([][]Trace, len(b.ids))
	next := Batch{ids: b.ids, sources: make([]string, len(b.ids))}
	for _, sign := range []Sign{'+', '-'} {
		for more := true; more; {
			for i, source := range b.sources {
				next.sources[i] = DifferenceSource(source, sign, all[i])
			}
			contents, err := l.Recorded(ctx, db, &next)
			if err != nil {
				return nil, err
			}
			more = false
			for i, content := range contents {
				if content != nil {
					all[i] = append(all[i], Trace{*content, sign})
					more = true
				}
			}
		}
	}
	return all, nil
}

// Untaken returns the name's events that no line has.
func (l *Ledger) Untaken() (all []Trace) {
	for _, e := range l.entries {
		if !e.taken && e.kind != Marker {
			all = append(all, Trace{e.content, e.sign})
		}
	}
	return all
}

// Rows are the rows of weir.usage that have one content.
type Rows struct {
	usage.Event      // with the absolute value
	Sums        bool // weir.meters gives its meter no other aggregate than sum

	positive, negative int // the numbers of those that no Trace with a sign accounts for
}

// Sign returns the sign of an event that has the content of the rows, or 0 if they are gone or leave it open.
func (r *Rows) Sign(t Trace) Sign {
	switch {
	case r == nil:
		return 0
	case t.Sign != 0:
		return t.Sign
	case r.negative <= 0:
		return '+'
	case r.positive <= 0:
		return '-'
	}
	return 0
}

const rowsSQL = `
SELECT hash_record_extended(ROW (tenant_key, meter, round(value, least(scale(value), 20)), at, dimensions, key), 0),
       tenant_key, meter, abs(value)::text, at, dimensions, coalesce(key, ''),
       meter NOT IN (SELECT meter FROM weir.meters WHERE aggregate <> 'sum'), value < 0
  FROM weir.usage
 WHERE hash_record_extended(ROW (tenant_key, meter, round(value, least(scale(value), 20)), at, dimensions, key), 0)
       IN (SELECT unnest($1::bigint[]))`

// Find returns the rows that weir.usage still has of some events, by their content. It reads that table once.
func Find(ctx context.Context, db *connect.Pool, traces []Trace) (map[int64]*Rows, error) {
	found := map[int64]*Rows{}
	if len(traces) == 0 {
		return found, nil
	}
	contents := make([]int64, len(traces))
	for i, t := range traces {
		contents[i] = t.Content
	}
	var content int64
	var r Rows
	var negative bool
	into := []any{&content, &r.TenantKey, &r.Meter, &r.Value, &r.At, &r.Dimensions, &r.Key, &r.Sums, &negative}
	err := fetch.Rows(ctx, db, "read the earlier export's rows", rowsSQL, contents).Each(into, func() error {
		if found[content] == nil {
			found[content] = new(r)
		}
		found[content].count(negative, 1)
		r.Dimensions = nil
		return nil
	})
	for _, t := range traces {
		if rows := found[t.Content]; rows != nil && t.Sign != 0 {
			rows.count(t.Sign == '-', -1)
		}
	}
	return found, err
}

func (r *Rows) count(negative bool, n int) {
	if negative {
		r.negative += n
	} else {
		r.positive += n
	}
}

// TooOld reports whether weir can't know all that is recorded for the time of an event, or would refuse it.
func (l *Ledger) TooOld(e *usage.Event) bool {
	return e.At.UnixMicro() < l.forgotten && (l.lapsed || !l.Backfill)
}
