package subscription

import (
	"context"
	"fmt"
)

const (
	// pagesPerLookUp is about what it costs to find a row by its primary key.
	pagesPerLookUp = 4
	largestBacklog = 100_000
)

// backlog has the primary keys of the next pending rows of a bloated table, in their order. Without it, each page of a
// backlog would begin with a search through the dead rows of all earlier pages.
//
// The keys come from one snapshot. So a row that they lack is behind them, in a held line, or became pending later than
// all of them. A move searches instead once the held lines or the settings have changed.
type backlog struct {
	keys        []string // each row's columns, one after the other
	columns     int
	fingerprint string
	whole       bool   // the snapshot had no further rows
	onEmptied   func() // is called once all rows of a whole backlog are moved

	portion int // so many of the first rows are being moved
	moved   int // of those
}

// needsBacklog reports whether a search has left rows that are cheaper to look up than to search for.
func needsBacklog(r moved, f findings) bool {
	canLookUp := f.keyColumns != nil && f.fingerprint != ""
	return r.more() && canLookUp && f.wastedPages > max(bloatedPages, pagesPerLookUp*int64(r.reached))
}

// readBacklog lists two rows for each page that a search has wasted, so a row's share doesn't grow with the dead rows.
func readBacklog(ctx context.Context, db DB, subscription string, search findings) (backlog, error) {
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	const sql = `SELECT keys, basis FROM weir.pending_keys($1, $2)`
	b := backlog{columns: len(search.keyColumns)}
	most := int(min(2*search.wastedPages, largestBacklog))
	err := queryRow(ctx, db, []any{&b.keys, &b.fingerprint}, sql, subscription, most)
	if err != nil {
		return backlog{}, fmt.Errorf("list pending rows: %w", err)
	}
	if b.fingerprint != search.fingerprint || len(b.keys)%b.columns != 0 { // the table may have another primary key by now
		return backlog{}, nil
	}
	b.whole = len(b.keys) < most*b.columns
	return b, nil
}

func (b *backlog) hasRows() bool { return len(b.keys) > 0 }

// nextKeys returns the primary keys of the rows to move next.
func (b *backlog) nextKeys(pageSize int) []string {
	if b.portion == 0 {
		b.portion = min(pageSize, len(b.keys)/b.columns)
	}
	return b.keys[:b.portion*b.columns]
}

// lookedUp takes in a move of the rows from nextKeys.
func (b *backlog) lookedUp(r lookUp) {
	b.moved += r.reached
	switch {
	case r.blocked:
		*b = backlog{}
	case b.moved >= b.portion || r.reached == 0: // another relay may have moved some
		b.keys = b.keys[b.portion*b.columns:]
		b.portion = 0
		b.moved = 0
		if b.whole && !b.hasRows() {
			b.onEmptied()
		}
	}
}
