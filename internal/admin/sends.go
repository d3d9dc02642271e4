package admin

import (
	"time"

	"github.com/weir-relay/weir/machine"
)

// sends describes the items that an action would make pending.
type sends struct {
	now    time.Time
	lanes  map[string]int       // items
	usage  map[string]time.Time // the earliest of each tenant, in Stripe lanes
	tried  int                  // items with an earlier attempt, whose horizon stays
	risky  int                  // items that may have arrived, and that the provider may not recognise
	forget time.Time            // when Stripe may forget the first of the uncertain items that aren't risky
}

// add reports whether the item is risky. One that is late always is.
func (s *sends) add(r *machine.Record, u Usage, toStripe, late bool) bool {
	s.now = r.Now
	s.lanes[r.Exporter]++
	if toStripe && !u.At.IsZero() {
		s.usage[r.TenantKey] = earlier(s.usage[r.TenantKey], u.At)
	}
	// Another copy of the database may have sent a restored item, and no horizon would keep it from being sent too late.
	first, restored := deref(r.FirstAttemptAt), reasons[r.Code()].mend == mendDoubt
	if first.IsZero() {
		first = r.InsertedAt
	}
	switch forget := first.Add(Remembered); {
	case r.State != machine.Uncertain && !restored:
		if r.FirstAttemptAt != nil {
			s.tried++
		}
	case late || restored || !toStripe || forget.Sub(r.Now) < machine.ProofLife: // the act may go on for so long
		s.risky++
		return true
	default:
		s.forget = earlier(s.forget, forget)
	}
	return false
}
