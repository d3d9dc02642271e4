package invoice

import (
	"cmp"
	"time"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
)

// Span is a time from Start up to End, which it excludes.
type Span struct{ Start, End time.Time }

func (s Span) has(t time.Time) bool { return settle.Span(s).Has(t) }

func (s Span) overlaps(other Span) bool {
	return s.Start.Before(other.End) && other.Start.Before(s.End)
}

// including returns the span that also has the minute of a time. The zero Span is empty.
func (s Span) including(t time.Time) Span {
	minute := t.UTC().Truncate(time.Minute)
	return Span{Start: ledger.Earlier(cmp.Or(s.Start, minute), minute), End: ledger.Later(s.End, minute.Add(time.Minute))}
}
