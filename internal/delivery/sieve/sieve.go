// Package sieve finds the rows for which a statement fails, so that they delay no other row.
package sieve

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/delivery/stuckrows"
	"github.com/weir-relay/weir/internal/delivery/timeout"
	"github.com/weir-relay/weir/machine"
)

// These are the constants of a sieve.
const (
	// A refused row is tried again after a pause that doubles, up to LongestPause.
	FirstPause   = 500 * time.Millisecond
	LongestPause = 4 * time.Second
	// After a refused row has failed again, no other is tried for refusedRest times as long as that took.
	refusedRest = 4
	// A part's statement may take PartTimeout. That of a refused row gets more with each try, up to rowTimeout.
	PartTimeout = 400 * time.Millisecond
	rowTimeout  = 2 * time.Second
	LockTimeout = 10 * time.Millisecond
	// For WaryFor after a statement has failed for its rows, those for further rows may take WaryTimeout.
	WaryFor     = 10 * time.Second
	WaryTimeout = time.Second
	// The search for a single refused row leaves no more than fewParts waiting.
	fewParts = 16
)

// Sieve has the rows of statements that have failed. It is stuckrows.Each in steps, so that a lane goes on between
// them: it halves the rows until each that fails is alone, and then offers those again for as long as they fail. One
// goroutine calls Add, Next and Tried.
//
// Invariant: has counts the rows in parts, in refused, and in the part between Next and Tried.
type Sieve[T any] struct {
	id func(T) int64

	mu      sync.Mutex
	parts   []*Part[T] // not tried yet
	refused []*Part[T] // of one row each, which has failed alone
	has     map[int64]int
	trying  bool      // a part that isn't refused is between Next and Tried
	rest    time.Time // no refused row is tried before
	added   time.Time
	told    time.Time
	tale    error // what Explain has last found; nil if no row is refused

	newestWent bool // the last part was the one with the highest id
}

// New returns an empty sieve. id returns the id of a row's item.
func New[T any](id func(T) int64) *Sieve[T] { return &Sieve[T]{id: id} }

// Part is some rows of a sieve.
type Part[T any] struct {
	Rows    []T
	Tries   int       // failures of its only row
	Renewed time.Time // for the caller: when it last renewed the lease of that row

	err   error
	again time.Time
}

// Patience returns the limits for the part's next try.
func (p *Part[T]) Patience() stuckrows.Patience {
	return stuckrows.Patience{Statement: min(PartTimeout<<min(p.Tries, 3), rowTimeout), Lock: LockTimeout}
}

// Add takes rows for which a statement has failed.
func (s *Sieve[T]) Add(rows []T, now time.Time) {
	if len(rows) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.added = now
	s.count(rows, 1)
	s.halve(rows)
}

// count adds n to has for each row. mu must be held.
func (s *Sieve[T]) count(rows []T, n int) {
	if s.has == nil {
		s.has = map[int64]int{}
	}
	for _, row := range rows {
		id := s.id(row)
		if s.has[id] += n; s.has[id] == 0 {
			delete(s.has, id)
		}
	}
}

// halve adds rows as two parts, each in the order of ids. mu must be held.
func (s *Sieve[T]) halve(rows []T) {
	rows = slices.SortedFunc(slices.Values(rows), func(a, b T) int { return cmp.Compare(s.id(a), s.id(b)) })
	for half := range slices.Chunk(rows, (len(rows)+1)/2) {
		s.parts = append(s.parts, &Part[T]{Rows: half})
	}
}

// Next returns the part to try at now, of at most so many rows, or nil. Call Tried with it.
func (s *Sieve[T]) Next(most int, now time.Time) *Part[T] {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p, at := s.soonest(); p != nil && !now.Before(at) { // rest leaves most of the time to the parts
		return p
	}
	if len(s.parts) == 0 {
		return nil
	}
	i := s.takeTurn()
	p := s.parts[i]
	s.trying = true
	if rest := len(p.Rows) - most; rest > 0 {
		rows := p.Rows[rest:]
		p.Rows = p.Rows[:rest:rest]
		return &Part[T]{Rows: rows}
	}
	s.parts = slices.Delete(s.parts, i, i+1)
	return p
}

// takeTurn returns the index of the part to try next. mu must be held.
//
// However many rows fail, newer ones don't wait for all of them: every other turn goes to the part with the highest id.
// The others go to the part that has waited longest. But only a row that has failed alone is reported, and while parts
// pile up, neither kind of turn gets that far. So the smallest part then goes first, until there is such a row.
func (s *Sieve[T]) takeTurn() int {
	s.newestWent = !s.newestWent
	if s.newestWent {
		return slices.Index(s.parts, slices.MaxFunc(s.parts, func(a, b *Part[T]) int {
			return cmp.Compare(s.id(a.Rows[len(a.Rows)-1]), s.id(b.Rows[len(b.Rows)-1]))
		}))
	}
	if len(s.parts) > fewParts && len(s.refused) == 0 {
		return slices.Index(s.parts, slices.MinFunc(s.parts, func(a, b *Part[T]) int {
			return cmp.Compare(len(a.Rows), len(b.Rows))
		}))
	}
	return 0
}

// soonest returns the refused row that is next, and when. mu must be held.
func (s *Sieve[T]) soonest() (*Part[T], time.Time) {
	if len(s.refused) == 0 {
		return nil, time.Time{}
	}
	p := slices.MinFunc(s.refused, func(a, b *Part[T]) int { return a.again.Compare(b.again) })
	if p.again.Before(s.rest) {
		return p, s.rest
	}
	return p, p.again
}

// Before returns when Next has a refused row to try, or other if that is earlier. The zero time is never.
func (s *Sieve[T]) Before(other time.Time) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p, at := s.soonest(); p != nil && (other.IsZero() || at.Before(other)) {
		return at
	}
	return other
}

// Tried records the try of p that began then. left are its rows that still wait, since they have failed with err.
func (s *Sieve[T]) Tried(p *Part[T], left []T, err error, began, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.trying = false
	s.count(left, 1)
	s.count(p.Rows, -1)
	switch {
	case len(left) == 0 && p.Tries > 0:
		s.refused = slices.DeleteFunc(s.refused, func(other *Part[T]) bool { return other == p })
	case len(left) == 0:
	case len(p.Rows) > 1:
		s.halve(left)
	default:
		if p.Tries == 0 {
			s.refused = append(s.refused, p)
		} else {
			s.rest = now.Add(refusedRest * now.Sub(began))
		}
		p.err, p.again = err, now.Add(min(FirstPause<<min(p.Tries, 3), LongestPause))
		p.Tries++
	}
}

// Hurry makes all refused rows due once more.
func (s *Sieve[T]) Hurry() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rest = time.Time{}
	for _, p := range s.refused {
		p.again = time.Time{}
	}
}

// Holds reports whether the item is in the sieve.
func (s *Sieve[T]) Holds(id int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.has[id] > 0
}

// Size returns how many items are in the sieve, and whether some haven't been tried alone yet.
func (s *Sieve[T]) Size() (items int, sifting bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.has), len(s.parts) > 0 || s.trying
}

// Beware makes the sieve wary, as Add does.
func (s *Sieve[T]) Beware(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.added = now
}

// Wary reports whether a statement has failed for its rows lately, so that the next may too.
func (s *Sieve[T]) Wary(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return now.Sub(s.added) < WaryFor
}

// Drain removes and returns all rows.
func (s *Sieve[T]) Drain() (rows []T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range slices.Concat(s.parts, s.refused) {
		rows = append(rows, p.Rows...)
	}
	s.parts, s.refused, s.has, s.tale = nil, nil, nil, nil
	return rows
}

// Refusals returns the errors of the rows that have failed alone at least so many times.
func (s *Sieve[T]) Refusals(tries int) (all stuckrows.RowErrors) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.refused {
		if p.Tries >= tries {
			all = append(all, &stuckrows.RowError{ID: s.id(p.Rows[0]), Err: p.err})
		}
	}
	return all
}

// Explain finds out why rows are refused, at most once a second, and reports whether it did. A row that has failed only
// once may just have met another relay.
func (s *Sieve[T]) Explain(ctx context.Context, db machine.DB, now time.Time) bool {
	if items, _ := s.Size(); items > 0 && s.Story() != nil && now.Sub(s.told) < time.Second {
		return false
	}
	var tale error
	if all := s.Refusals(2); len(all) > 0 {
		ctx, cancel := context.WithTimeout(ctx, timeout.Check)
		defer cancel()
		tale = all.Explain(ctx, db)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tale, s.told = tale, now
	return true
}

// Story returns which rows are refused and why, or nil.
func (s *Sieve[T]) Story() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tale
}
