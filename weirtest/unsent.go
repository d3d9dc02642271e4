package weirtest

import (
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/rehearsal"
	"github.com/weir-relay/weir/internal/base/fetch"
)

// Unsent returns a sentence for each thing that would never be sent or billed as it is, such as a message for a misspelt
// lane, usage with a misspelt meter or dimension, or an event above its meter's max_value.
//
// Each of those fails the test at its next assertion, or when it ends, unless Unsent has returned it before. So call
// Unsent only in a test that does such a thing on purpose.
func (d *Database) Unsent() []string {
	d.t.Helper()
	bill, err := rehearsal.Billed(d.t.Context(), d.db, d.lanesOfOthers()...)
	must(d.t, err)
	d.noteNew(bill.Unbilled)
	return bill.Unbilled
}

// check counts all that is committed, and fails the test for what would never be sent or billed.
func (d *Database) check() *rehearsal.Bill {
	d.t.Helper()
	bill, err := rehearsal.Billed(d.t.Context(), d.db, d.lanesOfOthers()...)
	must(d.t, err)
	d.report(bill.Unbilled)
	return bill
}

func (d *Database) report(reasons []string) {
	d.t.Helper()
	for _, why := range d.noteNew(reasons) {
		d.t.Errorf("weirtest: not sent or billed: %s", why)
	}
}

// noteNew remembers some reasons, and returns those that the test hasn't got before.
func (d *Database) noteNew(reasons []string) (unreported []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, why := range reasons {
		if !d.reported[why] {
			d.reported[why] = true
			unreported = append(unreported, why)
		}
	}
	return unreported
}

// emptyingSQL changes whenever weir's tables are emptied, since weir.cursors always has a row to truncate.
const emptyingSQL = `SELECT pg_relation_filenode('weir.cursors')`

// checkAtEnd has the database checked when the test ends.
func (d *Database) checkAtEnd() {
	d.t.Helper()
	const step = "look for weir's tables"
	began, err := fetch.Value[uint32](d.t.Context(), d.db, step, emptyingSQL)
	must(d.t, err)
	d.t.Cleanup(func() {
		d.t.Helper()
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute) // the test's own has ended
		defer cancel()
		if now, err := fetch.Value[uint32](ctx, d.db, step, emptyingSQL); err != nil || now != began {
			return // the test has dropped the database, or has begun anew with New
		}
		bill, err := rehearsal.Billed(ctx, d.db, d.lanesOfOthers()...)
		if err != nil {
			d.t.Errorf("weirtest: check what the test has enqueued: %v", err)
			return
		}
		isFixture := func(why string) bool { return slices.Contains(bill.Unrecorded, why) }
		d.report(slices.DeleteFunc(bill.Unbilled, isFixture))
	})
}
