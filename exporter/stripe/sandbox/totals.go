package sandbox

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
)

// Totals returns the sums of what the sandbox has received and billed, over all accounts and modes. Its cost doesn't
// depend on the number of events.
func (s *Sandbox) Totals() Totals {
	var sum Totals
	for _, a := range s.allAccounts() {
		sum = sum.Plus(a.Totals())
	}
	return sum
}

// Ledger returns every entry, sorted by account, mode (test first) and identifier.
func (s *Sandbox) Ledger() []Entry {
	return slices.SortedFunc(s.Entries(), func(a, b Entry) int {
		return cmp.Or(a.Compare(b.Scope), cmp.Compare(a.Identifier, b.Identifier))
	})
}

// Entries yields every entry, in no particular order. Events that arrive meanwhile may be missing.
func (s *Sandbox) Entries() iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		for _, a := range s.allAccounts() {
			for e := range a.Entries() {
				if !yield(e) {
					return
				}
			}
		}
	}
}

// Entry returns the entry of an identifier. If several accounts or modes have one, it returns the one that was billed
// most often.
func (s *Sandbox) Entry(identifier string) (Entry, bool) {
	var found Entry
	ok := false
	for _, a := range s.allAccounts() {
		if e, has := a.Entry(identifier); has && (!ok || e.Billed > found.Billed) {
			found, ok = e, true
		}
	}
	return found, ok
}

// Await waits until done returns true for the totals, or ctx ends.
func (s *Sandbox) Await(ctx context.Context, done func(Totals) bool) error {
	return wait.Until(ctx, time.Millisecond, func() (bool, error) { return done(s.Totals()), nil })
}

// Usage returns the usage of every meter with events, sorted by account, mode and event name.
func (s *Sandbox) Usage() []Usage {
	var all []Usage
	for _, a := range s.allAccounts() {
		all = append(all, a.Usage()...)
	}
	slices.SortFunc(all, func(a, b Usage) int { return cmp.Or(a.Compare(b.Scope), cmp.Compare(a.Meter, b.Meter)) })
	return all
}
