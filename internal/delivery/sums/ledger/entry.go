package ledger

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/machine"
)

// Usage is what the provider should have counted for an item.
type Usage struct {
	Customer string
	Meter    string // event name
	Value    decimal.Decimal
	At       time.Time
	// Cancels is the identity of the item whose usage this one cancels, or nil if it is usage itself. Records leave the
	// other fields empty then: they are that item's.
	Cancels *[32]byte
}

// Kind is what an entry does to a bill.
type Kind int

// The kinds.
const (
	Used         Kind = iota // it adds its usage
	Cancellation             // it takes another item's usage back
	Unreadable               // the lane would not send it with its current settings, so its usage is empty
)

// The subject kinds of weir's own items.
const (
	Window = "window"
	Carry  = "carry"
)

// Held is Entry.Lacking for the usage of a window that is held.
const Held = "held"

// Entry is an item, what it counts for, and what has become of it.
type Entry struct {
	machine.Item
	Usage
	Kind     Kind
	Database string // the label of its Part
	Lacking  string // why the usage of a window has no item; "" for an item

	State     machine.State
	Attempted time.Time // first; zero if it wasn't
	Accepted  time.Time // zero if it wasn't
	Since     time.Time // by when it became uncertain, here or in a lost history; only Uncertain sets it
	Abandoned bool
	GivenUp   string // why weir itself has abandoned it, or "". It is still owed: Ledger.Read clears Abandoned
	Refused   bool   // rejected by the response to its only attempt: the provider can't have counted it
	Duplicate bool   // the provider has said that it had it already
	Guessed   bool   // see machine.GuessedMeterSQL
	Resent    bool   // perhaps after the provider had forgotten its identifier; only ByID sets it

	Void   bool   // what it cancels is rejected, or was cancelled before; only Ledger.Changes sets it
	Cancel *Entry // the entry that cancels it, or nil; only Ledger.Read sets it
	Copied bool   // another database has an item with its identity; likewise
	Run    *Run   // if it stands for other items too, which only happens with Runs

	pass    int             // which of the database's statements has found it
	surplus decimal.Decimal // see Surpluses
	merged  []struct {      // see weir.merged_items
		Seconds int64
		Value   decimal.Decimal
		Attempt *int64 // its delay; nil if that isn't kept
		Accept  *int64 // likewise
	}
}

// eachMerged calls do for the items that were merged into the entry. They have its id.
func (e *Entry) eachMerged(do func(*Entry)) {
	for _, m := range e.merged {
		earlier := *e
		earlier.Run = nil
		earlier.At = e.At.Add(-time.Duration(m.Seconds) * time.Second)
		earlier.Value = m.Value
		if m.Attempt != nil {
			earlier.Attempted = delayed(earlier.At, *m.Attempt)
			earlier.InsertedAt = Earlier(e.InsertedAt, earlier.Attempted)
		}
		if m.Accept != nil {
			earlier.Accepted = delayed(earlier.At, *m.Accept)
		}
		do(&earlier)
	}
}

// Corrections returns what the entry takes off if its value is negative, together with the items that were merged into it.
func (e *Entry) Corrections() decimal.Decimal {
	total := decimal.Min(e.Value, decimal.Zero)
	for _, m := range e.merged {
		total = total.Add(decimal.Min(m.Value, decimal.Zero))
	}
	return total.Neg()
}

// delayed adds a delay that was rounded up. The result is within the same second as the exact time, so both are on the
// same side of a provider's times, which are whole seconds.
func delayed(at time.Time, seconds int64) time.Time {
	return at.Add(time.Duration(seconds)*time.Second - time.Microsecond)
}

// Arrived reports whether the provider has accepted the item, and hasn't taken that back.
func (e *Entry) Arrived() bool { return !e.Accepted.IsZero() && e.State != machine.Rejected }

// AsStored reports whether the entry is usage that Ledger.Read has added nothing to.
func (e *Entry) AsStored() bool { return e.Kind == Used && e.surplus.IsZero() && e.merged == nil }

// Rest returns the total of the other items that the entry stands for.
func (e *Entry) Rest() Total {
	if e.Run == nil {
		return Total{}
	}
	return e.Run.Rest
}

// Rank orders entries as they were enqueued. A window without an item would get the latest one.
func (e *Entry) Rank() int64 {
	switch {
	case e.Lacking != "":
		return math.MaxInt64
	case e.Database != "": // each database has ids of its own
		return e.InsertedAt.UnixMicro()
	}
	return e.ID
}

// Name returns how a person finds the item.
func (e *Entry) Name() string {
	if e.Database == "" {
		return fmt.Sprint("item ", e.ID)
	}
	return fmt.Sprintf("item %d of database %s", e.ID, e.Database)
}

// Names returns the names of some lists in order, each once. It never returns nil, which would be NULL in a statement.
func Names(lists ...[]string) []string {
	names := append([]string{}, slices.Concat(lists...)...)
	slices.Sort(names)
	return slices.Compact(names)
}

// Earlier returns the earliest of some times.
func Earlier(times ...time.Time) time.Time { return slices.MinFunc(times, time.Time.Compare) }

// Later returns the latest of some times.
func Later(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }
