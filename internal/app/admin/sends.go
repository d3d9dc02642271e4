package admin

import (
	"time"

	"github.com/weir-relay/weir/internal/billing/prospect"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/machine"
)

// sends describes the items that an action would make pending.
type sends struct {
	now    time.Time
	lanes  map[string]int // items
	usage  prospect.Times // in lanes that bill
	tried  int            // items with an earlier attempt, whose horizon stays
	old    int            // items that Stripe's sums must clear first
	risky  int            // items that may have arrived, and that the provider may not recognise
	rows   int            // those of them whose row may have been sent as another item
	forget time.Time      // when the provider may forget the first of the uncertain items that aren't risky
}

// add reports whether the item is risky. One that is late always is. memory is how long its billing provider recognises an
// identifier, 0 if it has none.
func (s *sends) add(r *machine.Record, memory time.Duration, late bool) bool {
	s.now = r.Now
	s.lanes[r.Exporter]++
	d := doubtOf(r)
	if d == nil {
		return false
	}
	switch forget := d.since.Add(memory); {
	case r.State != machine.Uncertain && d.guarded:
		s.tried++
	case late || !d.guarded || memory == 0 || forget.Sub(r.Now) < action.ProofLife: // the act may go on for so long
		s.risky++
		if r.Code() == maybeSentBefore {
			s.rows++
		}
		return true
	default:
		s.forget = earlier(s.forget, forget)
	}
	return false
}
