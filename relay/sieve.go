package relay

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/machine"
)

// These are the constants of a sieve.
const (
	// A refused row is tried again after a pause that doubles, up to refusedLongest.
	refusedFirst   = 500 * time.Millisecond
	refusedLongest = 4 * time.Second
	// After a refused row has failed again, no other is tried for refusedRest times as long as that took.
	refusedRest = 4
	// A part's statement may take partTimeout. That of a refused row gets more with each try, up to rowTimeout.
	partTimeout = 400 * time.Millisecond
	rowTimeout  = 2 * time.Second
	partLock    = 10 * time.Millisecond
	// For waryFor after a statement has failed for its rows, those for further rows may take waryTimeout.
	waryFor     = 10 * time.Second
	waryTimeout = time.Second
)

// sieve has the rows of statements that have failed. It is machine.Apart in steps, so that a lane goes on between
// them: it halves the rows until each that fails is alone, and then offers those again for as long as they fail. One
// goroutine calls add, next and tried.
//
// Invariant: has counts the rows in parts, in refused, and in the part between next and tried.
type sieve[T any] struct {
	id func(T) int64

	mu      sync.Mutex
	parts   []*part[T] // not tried yet
	refused []*part[T] // of one row each, which has failed alone
	has     map[int64]int
	trying  bool      // a part that isn't refused is between next and tried
	rest    time.Time // no refused row is tried before
	added   time.Time
	told    time.Time
	tale    error // what explain has last found; nil if no row is refused

	newestWent bool // the last part was the one with the highest id
}

// part is some rows of a sieve.
type part[T any] struct {
	rows    []T
	tries   int // failures of its only row
	err     error
	again   time.Time
	renewed time.Time // when its lease was last renewed
}

// patience returns the limits for the part's next try.
func (p *part[T]) patience() machine.Patience {
	return machine.Patience{Statement: min(partTimeout<<min(p.tries, 3), rowTimeout), Lock: partLock}
}

// add takes rows for which a statement has failed.
func (s *sieve[T]) add(rows []T, now time.Time) {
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
func (s *sieve[T]) count(rows []T, n int) {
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
func (s *sieve[T]) halve(rows []T) {
	rows = slices.SortedFunc(slices.Values(rows), func(a, b T) int { return cmp.Compare(s.id(a), s.id(b)) })
	for half := range slices.Chunk(rows, (len(rows)+1)/2) {
		s.parts = append(s.parts, &part[T]{rows: half})
	}
}

// next returns the part to try at now, of at most so many rows, or nil. Call tried with it.
func (s *sieve[T]) next(most int, now time.Time) *part[T] {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p, at := s.soonest(); p != nil && !now.Before(at) { // rest leaves most of the time to the parts
		return p
	}
	if len(s.parts) == 0 {
		return nil
	}
	// However many rows fail, newer ones don't wait for all of them: every other part is the one with the highest id.
	i := 0
	if s.newestWent = !s.newestWent; s.newestWent {
		for j, p := range s.parts {
			if s.id(p.rows[len(p.rows)-1]) > s.id(s.parts[i].rows[len(s.parts[i].rows)-1]) {
				i = j
			}
		}
	}
	p := s.parts[i]
	s.trying = true
	if rest := len(p.rows) - most; rest > 0 {
		rows := p.rows[rest:]
		p.rows = p.rows[:rest:rest]
		return &part[T]{rows: rows}
	}
	s.parts = slices.Delete(s.parts, i, i+1)
	return p
}

// soonest returns the refused row that is next, and when. mu must be held.
func (s *sieve[T]) soonest() (*part[T], time.Time) {
	if len(s.refused) == 0 {
		return nil, time.Time{}
	}
	p := slices.MinFunc(s.refused, func(a, b *part[T]) int { return a.again.Compare(b.again) })
	if p.again.Before(s.rest) {
		return p, s.rest
	}
	return p, p.again
}

// before returns when next has a refused row to try, or other if that is earlier. The zero time is never.
func (s *sieve[T]) before(other time.Time) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p, at := s.soonest(); p != nil && (other.IsZero() || at.Before(other)) {
		return at
	}
	return other
}

// tried records the try of p that began then. left are its rows that still wait, since they have failed with err.
func (s *sieve[T]) tried(p *part[T], left []T, err error, began, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.trying = false
	s.count(left, 1)
	s.count(p.rows, -1)
	switch {
	case len(left) == 0 && p.tries > 0:
		s.refused = slices.DeleteFunc(s.refused, func(other *part[T]) bool { return other == p })
	case len(left) == 0:
	case len(p.rows) > 1:
		s.halve(left)
	default:
		if p.tries == 0 {
			s.refused = append(s.refused, p)
		} else {
			s.rest = now.Add(refusedRest * now.Sub(began))
		}
		p.err, p.again = err, now.Add(min(refusedFirst<<min(p.tries, 3), refusedLongest))
		p.tries++
	}
}

// hurry makes all refused rows due once more.
func (s *sieve[T]) hurry() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rest = time.Time{}
	for _, p := range s.refused {
		p.again = time.Time{}
	}
}

// holds reports whether the item is in the sieve.
func (s *sieve[T]) holds(id int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.has[id] > 0
}

// size returns how many items are in the sieve, and whether some haven't been tried alone yet.
func (s *sieve[T]) size() (items int, sifting bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.has), len(s.parts) > 0 || s.trying
}

// beware makes the sieve wary, as add does.
func (s *sieve[T]) beware(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.added = now
}

// wary reports whether a statement has failed for its rows lately, so that the next may too.
func (s *sieve[T]) wary(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return now.Sub(s.added) < waryFor
}

// drain removes and returns all rows.
func (s *sieve[T]) drain() (rows []T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range slices.Concat(s.parts, s.refused) {
		rows = append(rows, p.rows...)
	}
	s.parts, s.refused, s.has, s.tale = nil, nil, nil, nil
	return rows
}

// refusals returns the errors of the rows that have failed alone at least so many times.
func (s *sieve[T]) refusals(tries int) (all machine.RowErrors) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.refused {
		if p.tries >= tries {
			all = append(all, &machine.RowError{ID: s.id(p.rows[0]), Err: p.err})
		}
	}
	return all
}

// explain finds out why rows are refused, at most once a second, and reports whether it did. A row that has failed only
// once may just have met another relay.
func (s *sieve[T]) explain(ctx context.Context, db machine.DB, now time.Time) bool {
	if items, _ := s.size(); items > 0 && s.story() != nil && now.Sub(s.told) < time.Second {
		return false
	}
	var tale error
	if all := s.refusals(2); len(all) > 0 {
		ctx, cancel := context.WithTimeout(ctx, checkTimeout)
		defer cancel()
		tale = all.Explain(ctx, db)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tale, s.told = tale, now
	return true
}

// story returns which rows are refused and why, or nil.
func (s *sieve[T]) story() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tale
}
