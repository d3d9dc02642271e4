// Package ledger knows which events the files with a name have recorded, and records more.
//
// A line without an id of its own is identified by its content: what counts is how often a content is recorded under
// the name. Its row in weir.usage_events has the source import/NAME, and an event_id that only has to be unique: the
// number of the import and the line's place in the file. Rows with the event_id "line N" count in the same way.
// Each import also notes the span of its times, which outlasts its events: that is where a line can have a twin.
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

// File describes the file that is being imported.
type File struct {
	Name     string   // in its normal form
	From     int64    // the number of the first import to compare it with
	Markers  []string // texts that may have been recorded in place of a missing id
	Nulls    []string // texts that are read as a missing source, and may have been recorded as one
	Spans    Spans
	Backfill bool // events that are too old to be recognised may be recorded
	Append   bool // imports of other names don't matter
}

// Ledger holds what was recorded under a name when it was read. It takes 24 bytes for each event without an id.
type Ledger struct {
	File
	run     int64   // the number of this import: microseconds since 1970, and higher than any other of the name
	seen    string  // the highest event_id
	entries []entry // by content; among equal ones, those that are taken come first

	history
	forgotten, unnamed int64 // the times of weir.usage_memory, or 0
}

type entry struct {
	content int64
	run     int64 // 0 for "line N"
	own     bool  // false: it may be of another file
	taken   bool  // a line of the file has this content
}

const (
	runDigits = 16
	readSQL   = `SELECT kind, name, event_id, content FROM weir.imported_events($1, $2::text[])`
	clockSQL  = `SELECT (extract(epoch FROM clock_timestamp()) * 1e6)::bigint`
)

// Read returns what weir remembers of a file's name.
func Read(ctx context.Context, db *connect.Pool, f File) (*Ledger, error) {
	l := &Ledger{File: f}
	if err := db.QueryRow(ctx, clockSQL).Scan(&l.run); err != nil {
		return nil, fmt.Errorf("read earlier imports: %w", err)
	}
	l.run = max(l.run, f.From)
	rows, err := db.Query(ctx, readSQL, spellings(f.Name), f.Markers)
	if err != nil {
		return nil, fmt.Errorf("read earlier imports: %w", err)
	}
	var kind, name, id string
	var content int64
	_, err = pgx.ForEachRow(rows, []any{&kind, &name, &id, &content}, func() error {
		switch kind {
		case "forgotten":
			l.forgotten = content
		case "unnamed":
			l.unnamed = content
		case "kept", "lapsed", "removed":
			l.earlier(kind, name, id)
		default:
			e := entry{content: content, own: kind == "line"}
			if e.own && id < ":" {
				e.run, _ = strconv.ParseInt(id[:min(len(id), runDigits)], 10, 64)
				l.seen, l.run = max(l.seen, id), max(l.run, e.run+1)
			}
			if e.run >= f.From {
				l.entries = append(l.entries, e)
			}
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
func (l *Ledger) Empty() bool {
	return len(l.entries) == 0 && !l.lapsed && !l.exposed(lines, l.Spans[lines]) && !l.exposed(ids, l.Spans[ids])
}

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
