// Package imported knows which events the files with a name have recorded, and records more.
//
// A line without an id of its own is identified by its content: what counts is how often a content is recorded under
// the name. Its row in weir.usage_events has the source import/NAME, and an event_id that only has to be unique: the
// number of the import, the line's place in the file, and its value's sign, which the hash of a content ignores. For a line of a file of refused lines, the number of the import
// that first refused it and its line there follow. Rows with the event_id "line N" count in the same way.
// Each import also notes the span of its times, which outlasts its events: that is where a line can have a twin.
//
// Invariant: the event_id of each new row is higher than all that its import has seen. weir.import_events() relies on
// it to fence imports that run at the same time.
package imported

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
)

// File describes the file that is being imported.
type File struct {
	Name     string   // in its normal form
	From     int64    // the number of the first import to compare it with
	Refuser  int64    // for a file of refused lines, the number of the import that first refused them
	Markers  []string // texts that may have been recorded in place of a missing id
	Nulls    []string // texts that are read as a missing source, and may have been recorded as one
	Spans    Spans
	Backfill bool // events that are too old to be recognised may be recorded
	Append   bool // imports of other names matter only if the name has events
}

// Ledger holds what was recorded under a name when it was read. It takes 24 bytes for each event without an id.
type Ledger struct {
	File
	run     int64   // the number of this import: microseconds since 1970, and higher than any other of the name
	seen    string  // the highest event_id
	entries []entry // by content and sign; among equal ones, those that are taken come first

	corrected map[int][]int64 // the contents that are recorded for each line that Refuser has refused
	revised   []Gap           // such lines that the file has with other content

	reversals []entry // with the sign of the event that each takes back
	reversed  map[Trace]bool

	history
	forgotten, unnamed int64 // the times of weir.usage_memory, or 0
	marked             int64 // the time by which each Marker had happened
}

type entry struct {
	content int64
	run     int64 // 0 for "line N"
	line    int32 // unless it is an Event
	kind    Kind
	sign    Sign
	taken   bool // a line of the file has this content
}

// Sign is that of a value: '+' or '-', or 0 if the event_id doesn't tell.
type Sign byte

// SignOf returns the sign of a valid value.
func SignOf(value string) Sign {
	digits, _, _ := strings.Cut(strings.ToLower(value), "e")
	if strings.HasPrefix(digits, "-") && strings.ContainsAny(digits, "123456789") {
		return '-'
	}
	return '+'
}

func (e entry) compare(content int64, sign Sign) int {
	return cmp.Or(cmp.Compare(e.content, content), cmp.Compare(e.sign, sign))
}

// Kind says how an event without an id was recorded.
type Kind byte

const (
	Event      Kind = iota // from a file of the name
	Correction             // from a file of its refused lines
	Legacy                 // from a file of the name, by release 0.2.0
	Marker                 // from any file, with a text such as NULL as its id
)

const (
	runDigits = 16
	readSQL   = `SELECT kind, name, event_id, content FROM weir.imported_events(ARRAY[$1::text], $2::text[])`
	clockSQL  = `SELECT (extract(epoch FROM clock_timestamp()) * 1e6)::bigint`
)

// Read returns what weir remembers of a file's name.
func Read(ctx context.Context, db *connect.Pool, f File) (*Ledger, error) {
	const step = "read earlier imports"
	now, err := fetch.Value[int64](ctx, db, step, clockSQL)
	if err != nil {
		return nil, err
	}
	l := &Ledger{File: f, run: max(now, f.From), corrected: map[int][]int64{}, reversed: map[Trace]bool{}}
	var kind, name, id string
	var content int64
	err = fetch.Rows(ctx, db, step, readSQL, f.Name, f.Markers).Each([]any{&kind, &name, &id, &content}, func() error {
		switch kind {
		case "forgotten":
			l.forgotten = content
		case "unnamed":
			l.unnamed = content
		case "kept", "lapsed", "removed":
			l.earlier(kind, name, id)
		case "marker":
			until, _ := strconv.ParseInt(name, 10, 64)
			l.marked = max(l.marked, until)
			l.add(entry{content: content, kind: Marker})
		default:
			l.line(id, content)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	slices.SortFunc(l.entries, func(a, b entry) int { return cmp.Or(a.compare(b.content, b.sign), cmp.Compare(a.run, b.run)) })
	l.cancel()
	return l, nil
}

// line adds an event of the name.
func (l *Ledger) line(id string, content int64) {
	e := entry{content: content}
	var refuser int64
	if id >= ":" {
		e.kind = Legacy
		fmt.Sscanf(id, "line %d", &e.line) //nolint:errcheck // the number only serves a message
	} else {
		e.run, _ = strconv.ParseInt(id[:min(len(id), runDigits)], 10, 64)
		l.seen, l.run = max(l.seen, id), max(l.run, e.run+1)
		if at := strings.IndexAny(id, "+-"); at >= 0 {
			e.sign = Sign(id[at])
		}
		if at := strings.IndexByte(id, ' '); at >= 0 {
			e.kind = Correction
			fmt.Sscanf(id[at:], refusedAs, &refuser, &e.line) //nolint:errcheck // without them it is compared by content
		}
	}
	if strings.HasSuffix(id, reverses) {
		l.reversals = append(l.reversals, e)
		return
	}
	if refuser != 0 && refuser == l.Refuser {
		l.corrected[int(e.line)] = append(l.corrected[int(e.line)], content)
		return
	}
	l.add(e)
}

func (l *Ledger) add(e entry) {
	if e.run >= l.From {
		l.entries = append(l.entries, e)
	}
}

// Run returns the number of this import.
func (l *Ledger) Run() int64 { return l.run }

// Empty reports whether there is nothing to compare a file with.
func (l *Ledger) Empty() bool {
	return len(l.entries)+len(l.corrected)+len(l.reversals) == 0 && !l.lapsed && !l.identified &&
		(l.Append || !l.exposed(lines, l.Spans[lines].Span) && !l.exposed(ids, l.Spans[ids].Span) && l.alike == Span{})
}

// Take reports whether an event with this content is recorded that no earlier call has taken. In a file of refused
// lines, refused is the line that Refuser has refused: the corrections of its other lines are other events.
func (l *Ledger) Take(content int64, sign Sign, refused int) bool {
	if contents, ok := l.corrected[refused]; ok {
		at := slices.Index(contents, content)
		if at < 0 {
			l.revised = append(l.revised, Gap{Kind: Correction, Line: refused})
			return false
		}
		l.corrected[refused] = slices.Delete(contents, at, at+1)
		return true
	}
	return l.take(content, sign, math.MaxInt64) || l.take(content, 0, math.MaxInt64)
}

// take takes the oldest such event, if it is from before an import.
func (l *Ledger) take(content int64, sign Sign, before int64) bool {
	at := sort.Search(len(l.entries), func(i int) bool {
		order := l.entries[i].compare(content, sign)
		return order > 0 || order == 0 && !l.entries[i].taken
	})
	if at == len(l.entries) || l.entries[at].compare(content, sign) != 0 || l.entries[at].run >= before {
		return false
	}
	l.entries[at].taken = true
	return true
}

// Gap is a recorded event that the file lacks.
type Gap struct {
	Kind Kind
	Line int   // of a Correction or a Legacy, in the file as it was
	Run  int64 // the import of an Event
}

// Missing returns how many events of the name were not taken, and the one that best explains why. A Marker counts if
// it may be as old as earliest, the first time of the unknown lines without an id. Missing also returns the number of
// the first import that may have recorded, or may yet record, a line that this import refuses.
func (l *Ledger) Missing(earliest int64) (n int, gap Gap, from int64) {
	if n, from = len(l.revised), l.run+1; n > 0 {
		gap = l.revised[0]
	}
	for _, e := range l.entries {
		if e.taken || e.kind == Marker && (l.unnamed == 0 || earliest > min(l.marked, l.unnamed+ahead)) {
			continue
		}
		if n == 0 || e.kind > gap.Kind || e.kind == gap.Kind && int(e.line) < gap.Line {
			gap = Gap{e.kind, int(e.line), e.run}
		}
		n, from = n+1, min(from, e.run)
	}
	return n, gap, from
}
