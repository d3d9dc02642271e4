// Package ledger knows which events the files with a name have recorded, and records more.
//
// A line without an id of its own is identified by its content: what counts is how often a content is recorded under
// the name. Its row in weir.usage_events has the source import/NAME, and an event_id that only has to be unique: the
// number of the import and the line's place in the file. Rows with the event_id "line N" count in the same way.
//
// Invariant: the event_id of each new row is higher than all that its import has seen. weir.import_events() relies on
// it to fence imports that run at the same time.
package ledger

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sort"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/connect"
)

// Ledger holds what was recorded under a name when it was read. It takes 24 bytes for each such event.
type Ledger struct {
	name    string
	run     int64   // the number of this import: microseconds since 1970, and higher than any other of the name
	seen    string  // the highest event_id
	entries []entry // by content; among equal ones, those that are taken come first
}

type entry struct {
	content int64
	run     int64 // 0 for "line N"
	own     bool  // false: it may be of another file
	taken   bool  // a line of the file has this content
}

const (
	runDigits = 16
	readSQL   = `SELECT own, event_id, content FROM weir.imported_events($1, $2::text[])`
	clockSQL  = `SELECT (extract(epoch FROM clock_timestamp()) * 1e6)::bigint`
)

// Read returns the events that imports from the number from on have recorded under a name, and those whose id is one
// of markers.
func Read(ctx context.Context, db *connect.Pool, name string, from int64, markers []string) (*Ledger, error) {
	l := &Ledger{name: name}
	if err := db.QueryRow(ctx, clockSQL).Scan(&l.run); err != nil {
		return nil, fmt.Errorf("read earlier imports: %w", err)
	}
	l.run = max(l.run, from)
	rows, err := db.Query(ctx, readSQL, name, markers)
	if err != nil {
		return nil, fmt.Errorf("read earlier imports: %w", err)
	}
	var e entry
	var id string
	_, err = pgx.ForEachRow(rows, []any{&e.own, &id, &e.content}, func() error {
		if e.run = 0; e.own && id < ":" {
			e.run, _ = strconv.ParseInt(id[:min(len(id), runDigits)], 10, 64)
			l.seen, l.run = max(l.seen, id), max(l.run, e.run+1)
		}
		if e.run >= from {
			l.entries = append(l.entries, e)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read earlier imports: %w", err)
	}
	slices.SortFunc(l.entries, func(a, b entry) int { return cmp.Or(cmp.Compare(a.content, b.content), cmp.Compare(a.run, b.run)) })
	return l, nil
}

// Empty reports whether there is nothing to compare a file with.
func (l *Ledger) Empty() bool { return len(l.entries) == 0 }

// Take reports whether an event with this content is recorded that no earlier call has taken.
func (l *Ledger) Take(content int64) bool {
	at := sort.Search(len(l.entries), func(i int) bool {
		return l.entries[i].content > content || l.entries[i].content == content && !l.entries[i].taken
	})
	if at == len(l.entries) || l.entries[at].content != content {
		return false
	}
	l.entries[at].taken = true
	return true
}

// Missing returns how many events of the name were not taken. It also returns the number of the first import that may
// have recorded, or may yet record, a line that this import refuses.
func (l *Ledger) Missing() (n int, from int64) {
	from = l.run + 1
	for _, e := range l.entries {
		if e.own && !e.taken {
			n, from = n+1, min(from, e.run)
		}
	}
	return n, from
}
