package imported

import (
	"fmt"

	"github.com/weir-relay/weir/usage"
)

// This file knows which times the earlier imports of all names have covered.

// Span is the times from the first to the last of some events, in microseconds since 1970. The zero Span is empty.
type Span struct{ From, To int64 }

func spanOf(e *usage.Event) Span { return Span{e.At.UnixMicro(), e.At.UnixMicro()} }

// join returns the span that includes s and o.
func (s Span) join(o Span) Span {
	switch (Span{}) {
	case s:
		return o
	case o:
		return s
	}
	return Span{min(s.From, o.From), max(s.To, o.To)}
}

func (s Span) overlaps(o Span) bool {
	return s != Span{} && o != Span{} && s.From <= o.To && o.From <= s.To
}

// Spans sums up each class of lines.
type Spans [2]struct {
	Span
	count int
	sum   uint64 // of the ids, in any order
}

// The classes of lines: without an id, and with one.
const lines, ids = 0, 1

var classNames = [...]string{lines: "lines", ids: "ids"}

func classOf(e *usage.Event) int { return min(len(e.ID), ids) }

// Add adds an event.
func (s *Spans) Add(e *usage.Event) {
	var hash uint64
	for i := range len(e.ID) {
		hash = (hash ^ hash>>29 ^ uint64(e.ID[i])) * 0x9e3779b97f4a7c15
	}
	c := &s[classOf(e)]
	c.Span, c.count, c.sum = c.join(spanOf(e)), c.count+1, c.sum+hash
}

const spanID = "span %s %d %d %d %d"

// spanIDs returns the event_ids that note the times at which this import can record events.
func (l *Ledger) spanIDs() (all []string) {
	for class, s := range l.Spans {
		if !l.Backfill {
			s.From = max(s.From, l.forgotten)
		}
		if s.To != 0 && s.From <= s.To {
			all = append(all, fmt.Sprintf(spanID, classNames[class], s.From, s.To, s.count, s.sum))
		}
	}
	return all
}

// history sums up the earlier imports whose times overlap the file's.
type history struct {
	covered [2]Span  // where a line of each class may be recorded under another identity
	alike   Span     // covers those of other names that had ids like the file, and begin or end when it does
	lapsed  bool     // weir has forgotten one that has the file's name
	removed Span     // covers those of other names whose events are forgotten, and whose rows are gone
	others  []string // the other names that have events without ids

	identified bool // one had ids, which it may have restated

	Named bool // an import, of any times, has the file's name
	IDs   int  // the most lines with ids in one that has the file's name, and other ids than the file
}

// earlier adds a row of weir.imported_events() that stands for an import.
func (l *Ledger) earlier(state, name, id string) {
	own, file := name == l.Name && name != "", l.Spans[lines].join(l.Spans[ids].Span)
	l.Named = l.Named || own
	var class string
	var s Span
	var count int
	var sum uint64
	if n, _ := fmt.Sscanf(id, spanID, &class, &s.From, &s.To, &count, &sum); n > 1 && !s.overlaps(file) { // release 0.2.0 noted no times
		return
	}
	l.lapsed = l.lapsed || own && state != "kept"
	if !own && state == "removed" {
		l.removed = l.removed.join(s)
	}
	// Take finds the lines of this name, and between two files that both have ids, those decide.
	identified := class == classNames[ids]
	l.identified = l.identified || identified
	if identified || !own {
		l.covered[lines] = l.covered[lines].join(s)
	}
	if identified == own {
		l.covered[ids] = l.covered[ids].join(s)
	}
	switch mine := l.Spans[ids]; {
	case !identified && !own:
		l.others = append(l.others, name)
	case identified && own && sum != mine.sum:
		l.IDs = max(l.IDs, count)
	case identified && !own && (s.From == mine.From || s.To == mine.To):
		l.alike = l.alike.join(s)
	}
}

// Lapsed reports whether an import of this name that weir has forgotten may have recorded an event.
func (l *Ledger) Lapsed(e *usage.Event) bool { return l.lapsed && e.At.UnixMicro() < l.forgotten }

// Untraceable reports whether a backfill would record an event although an import of another name, of which no id and
// no row is left, may have done so.
func (l *Ledger) Untraceable(e *usage.Event) bool {
	return l.Backfill && e.At.UnixMicro() < l.forgotten && l.removed.overlaps(spanOf(e))
}
