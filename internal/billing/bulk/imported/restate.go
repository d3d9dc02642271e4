package imported

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/usage"
)

// This file finds what a file that restates earlier ones has to be compared with. A restatement takes an event back
// with a reversal, which has the opposite value, and records the changed line in full.
//
// Invariant: the events that no reversal has taken back are the lines of the latest file. So every later import, with
// any flags and under any name, finds them as if that file had been the first.

// Trace is what weir remembers of an event.
type Trace struct {
	Content int64
	Sign    Sign
	Version int // of an event with an id: how often it was restated
}

// Is reports whether t, which may be nil, is that of an event.
func (t *Trace) Is(content int64, sign Sign) bool {
	return t != nil && t.Content == content && cmp.Or(t.Sign, sign) == sign
}

// VersionSource returns the source of a later version of an event with an id. It has that id too, so files of all
// names find it, and only one import can record it.
func VersionSource(source string, version int) string {
	return fmt.Sprintf("%s restated=%d", source, version)
}

// reverses ends the event_id of a reversal, after the sign of the event that it takes back.
const reverses = "back"

// TakeBack adds the reversal of an event. If that has an id, it needs the source of its next version.
func (b *Batch) TakeBack(e usage.Event, place int) {
	sign := SignOf(e.Value)
	b.reversals[len(b.ids)] = string(sign) + reverses
	e.Source += " " + reverses
	e.Value = strings.TrimLeft(e.Value, "+-")
	if sign == '+' {
		e.Value = "-" + e.Value
	}
	b.Add(e, place, 0)
}

// cancel removes the entries that reversals have taken back. weir may have forgotten some of those already.
func (l *Ledger) cancel() {
	slices.SortFunc(l.reversals, func(a, b entry) int { return cmp.Compare(a.run, b.run) })
	for _, r := range l.reversals {
		l.reversed[Trace{Content: r.content, Sign: r.sign}] = true
		_ = l.take(r.content, r.sign, r.run) || l.take(r.content, 0, r.run)
	}
	l.entries = slices.DeleteFunc(l.entries, func(e entry) bool { return e.taken })
}

// Reversed reports whether such an event without an id was taken back under the name.
func (l *Ledger) Reversed(content int64, sign Sign) bool {
	return l.reversed[Trace{Content: content, Sign: sign}]
}

const recordedSQL = `SELECT weir.event_contents($1::text[], $2::text[], $3::text[]), weir.event_signs($1, $2, $3)`

// Recorded returns the latest version that is recorded under the id of each event, or nil.
func (l *Ledger) Recorded(ctx context.Context, db *connect.Pool, b *Batch) ([]*Trace, error) {
	latest := make([]*Trace, len(b.ids))
	for version := 0; ; version++ {
		var asked []int
		var sources, ids []string
		for i, source := range b.sources {
			if t := latest[i]; t != nil && t.Version == version-1 {
				source = VersionSource(source, version)
			} else if version > 0 || b.ids[i] == "" {
				continue
			}
			asked = append(asked, i)
			sources = append(sources, source)
			ids = append(ids, b.ids[i])
		}
		if asked == nil {
			return latest, nil
		}
		var found []*int64
		var negative []*bool
		if err := db.QueryRow(ctx, recordedSQL, sources, ids, l.Nulls).Scan(&found, &negative); err != nil {
			return nil, err
		}
		for n, i := range asked {
			if found[n] == nil {
				continue
			}
			latest[i] = &Trace{Content: *found[n], Version: version}
			switch {
			case negative[n] == nil:
			case *negative[n]:
				latest[i].Sign = '-'
			default:
				latest[i].Sign = '+'
			}
		}
	}
}

// Untaken returns the name's events that no line has.
func (l *Ledger) Untaken() (all []Trace) {
	for _, e := range l.entries {
		if !e.taken && e.kind != Marker {
			all = append(all, Trace{Content: e.content, Sign: e.sign})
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
