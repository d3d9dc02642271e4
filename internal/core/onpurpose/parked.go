package onpurpose

import (
	"time"

	"github.com/weir-relay/weir/machine"
)

// A parked item is pending, and isn't due until a relay releases it with machine.Store.Hurry. Usage that two
// subscriptions would bill waits so: see periods.Holds.
//
// It isn't quarantined, since it stays open for all who ask. So its corrections and later levels wait behind it, a
// standing hold takes it, and an invoice that lacks it calls nobody.

// Park is the delay of a retry that parks an item. The schema refuses infinity.
const Park = 200 * year

const year = 365 * 24 * time.Hour

// ParkedSQL reports whether the item d of weir.deliveries is parked.
const ParkedSQL = `(d.state = 'pending' AND d.next_attempt_at > now() + interval '100 years')`

// Parked is ParkedSQL for a record.
func Parked(r *machine.Record) bool {
	return r.State == machine.Pending && r.NextAttemptAt.Sub(r.Now) > 100*year
}
