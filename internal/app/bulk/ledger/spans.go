package ledger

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

// Spans has a Span for each class of lines.
type Spans [2]Span

// The classes of lines: without an id, and with one.
const lines, ids = 0, 1

var classNames = [...]string{lines: "lines", ids: "ids"}

func classOf(e *usage.Event) int { return min(len(e.ID), ids) }

// Add widens the spans to include an event.
func (s *Spans) Add(e *usage.Event) { s[classOf(e)] = s[classOf(e)].join(spanOf(e)) }

const spanID = "span %s %d %d"

// spanIDs returns the event_ids that note the times at which this import can record events.
func (l *Ledger) spanIDs() (all []string) {
	for class, s := range l.Spans {
		if !l.Backfill {
			s.From = max(s.From, l.forgotten)
		}
		if s.To != 0 && s.From <= s.To {
			all = append(all, fmt.Sprintf(spanID, classNames[class], s.From, s.To))
		}
	}
	return all
}

// history sums up the earlier imports whose times overlap the file's.
type history struct {
	covered Spans // where a line of each class may be recorded under another identity
	lapsed  bool  // weir has forgotten one that has the file's name
	removed Span  // covers those of other names whose events are forgotten, and whose rows are gone

	Nearest  string // the other name whose times are most like the file's, or ""
	distance int64
}

// earlier adds a row of weir.imported_events() that stands for an import.
func (l *Ledger) earlier(state, name, id string) {
	own, file := name == l.Name && name != "", l.Spans[lines].join(l.Spans[ids])
	var class string
	var s Span
	_, err := fmt.Sscanf(id, spanID, &class, &s.From, &s.To)
	known := err == nil // release df61312 noted no times
	if known && !s.overlaps(file) || l.Append && !own {
		return
	}
	l.lapsed = l.lapsed || own && state != "kept"
	if !own && state == "removed" {
		l.removed = l.removed.join(s)
	}
	// Take finds the lines of this name, and between two files that both have ids, those decide.
	identified := class == classNames[ids]
	if identified || !own {
		l.covered[lines] = l.covered[lines].join(s)
	}
	if identified == own {
		l.covered[ids] = l.covered[ids].join(s)
	}
	distance := max(s.From-file.From, file.From-s.From) + max(s.To-file.To, file.To-s.To)
	if known && !own && name != "" && (!identified || l.Spans[lines] != Span{}) && (l.Nearest == "" || distance < l.distance) {
		l.Nearest, l.distance = name, distance
	}
}

// Lapsed reports whether an import of this name that weir has forgotten may have recorded an event.
func (l *Ledger) Lapsed(e *usage.Event) bool { return l.lapsed && e.At.UnixMicro() < l.forgotten }

// Untraceable reports whether a backfill would record an event although an import of another name, of which no id and
// no row is left, may have done so.
func (l *Ledger) Untraceable(e *usage.Event) bool {
	return l.Backfill && e.At.UnixMicro() < l.forgotten && l.removed.overlaps(spanOf(e))
}
