package admin

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/machine"
)

// timeRefused is the reason of usage that is too old for its provider, or dated too far ahead. The two need opposite
// advice, since usage that is ahead can be sent unchanged later. Only an item's time tells them apart.
const timeRefused = "timestamp_window"

// datedAhead sums up the times of items that are quarantined as timeRefused.
type datedAhead struct {
	due    bool      // the time of an item has come
	next   time.Time // the earliest time that is still to come, or zero
	ahead  int       // how many items have a time that is still to come
	tooOld bool      // requeueing doesn't help one of the items
}

func (d *datedAhead) add(r *machine.Record) {
	if r.State != machine.Quarantined || r.Code() != timeRefused {
		return
	}
	// Every provider takes usage of this age. A Metronome lane leaves an hour for clocks that differ.
	oldest := r.Now.Add(time.Hour - provider.Metronome.OldestUsage)
	switch usage := UsageOf(r); {
	case usage.Meter == "" || usage.At.Before(oldest):
		d.tooOld = true
	case usage.At.After(r.Now):
		d.next = earlier(d.next, usage.At)
		d.ahead++
	default:
		d.due = true
	}
}

// refine returns the reason with the advice to requeue, if that helps any of the items.
func (d *datedAhead) refine(r Reason) Reason {
	const unless = "unless it was billed in another way"
	const repeat = "and then run weir queue to see whether items with later dates remain"
	next := units.Time(d.next)
	switch {
	case d.due && d.next.IsZero():
		r.Words = "The usage was dated too far ahead for the provider, but that date has now passed"
		r.Mend = "Send it with weir requeue, " + unless
	case d.due:
		r.Words = "The usage was dated too far ahead for the provider"
		r.Mend = "Send the usage whose date has passed with weir requeue, " + unless +
			". Usage that is still too far ahead is quarantined again. The earliest date still to come is " + next +
			": repeat the command after that, " + repeat
	case d.ahead > 1:
		r.Words = "The usage is dated too far ahead for the provider"
		r.Mend = "If the dates are right, send the usage with weir requeue once they have passed, " + unless +
			". The earliest date is " + next + ": run the command after that, " + repeat
	case d.ahead == 1:
		r.Words = "The usage is dated too far ahead for the provider"
		r.Mend = "If the date is right, wait until " + next + ". Then send the usage with weir requeue, " + unless
	default:
		return r
	}
	if d.tooOld {
		r.Words += ". Some of the items are too old for the provider instead"
		r.Mend += ". Items that are too old are quarantined again, and weir show says what to do about each"
	}
	r.advise(Requeue, r.Mend, answer{act: "requeue"},
		answer{"replace", changeTime, "or correct the time; every selected item gets the time that you write for …"})
	return r
}

// mostDated is how many items of a group are read for their times.
const mostDated = 1000

// noteDatedAhead refines the reason of the queue's group timeRefused. A role that may not read the items still gets the counts.
func noteDatedAhead(ctx context.Context, db machine.DB, queue *Waiting) {
	for i := range queue.Groups {
		g := &queue.Groups[i]
		if g.State != machine.Quarantined || g.Code != timeRefused {
			continue
		}
		filter := g.Filter()
		filter.Limit = mostDated
		var dates datedAhead
		if err := each(ctx, db, filter, func(r *machine.Record) error { dates.add(r); return nil }); err != nil {
			g.Words += ", or dated too far ahead"
			g.Mend = "weir show says what to do about each item"
			continue
		}
		g.Reason = dates.refine(g.Reason)
	}
}
