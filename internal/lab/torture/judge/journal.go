package judge

import (
	"fmt"
	"slices"
	"sync"
	"time"
)

// Journal records what producers know of their transactions. The zero value is empty. It is safe for concurrent use.
type Journal struct {
	mu      sync.Mutex
	records map[string]*entry // by Record.Ref
	lost    []window
}

// Record is a piece of usage as its producer knows it.
type Record struct {
	Ref      string // its subject_ref, which is unique
	Mark     string // what tells it from all others on the provider's ledger
	Customer string
	Last     bool // enqueued after all faults
}

// Outcome is the result of a transaction as its producer knows it.
type Outcome int

const (
	RolledBack Outcome = iota
	Unknown            // the connection ended before the response to COMMIT
	Committed
)

type entry struct {
	Record
	tries   []try
	removed bool
}

// try is one transaction that enqueued a record.
type try struct {
	window
	outcome Outcome
}

type window struct{ from, to time.Time }

func (t try) String() string {
	return fmt.Sprintf("%s at %s", [...]string{"rolled back", "unknown", "committed"}[t.outcome], t.to.UTC().Format("15:04:05.000"))
}

// Note adds the result of a transaction that has just ended.
func (j *Journal) Note(r Record, began time.Time, result Outcome) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.records == nil {
		j.records = map[string]*entry{}
	}
	if j.records[r.Ref] == nil {
		j.records[r.Ref] = &entry{Record: r}
	}
	e := j.records[r.Ref]
	e.tries = append(e.tries, try{window{began, time.Now()}, result})
}

// Lose records that a fault has lost the commits since a time.
func (j *Journal) Lose(since time.Time) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.lost = append(j.lost, window{since, time.Now()})
}

// Remove records that a fault has deleted a committed record from the database.
func (j *Journal) Remove(ref string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.records[ref].removed = true
}

func (e *entry) rolledBack() bool {
	return !slices.ContainsFunc(e.tries, func(t try) bool { return t.outcome != RolledBack })
}

// survives reports whether at least one committed transaction can't have been lost.
func (e *entry) survives(lost []window) bool {
	return !e.removed && slices.ContainsFunc(e.tries, func(t try) bool { return t.outcome == Committed && !t.within(lost) })
}

// forgotten reports whether a fault lost the record and its producer enqueued it again.
func (e *entry) forgotten(lost []window) bool {
	gone := false
	for _, t := range e.tries {
		if t.outcome == RolledBack {
			continue
		}
		if gone && !t.within(lost) {
			return true
		}
		gone = gone || t.within(lost)
	}
	return false
}

func (t try) within(lost []window) bool {
	return slices.ContainsFunc(lost, func(w window) bool { return t.to.After(w.from) && t.from.Before(w.to) })
}
