package onpurpose

import "github.com/weir-relay/weir/machine"

// A doubled item is one whose usage two subscriptions would bill. It is pending, and isn't due until a relay finds that
// its hold has ended: see periods.Holds.
//
// It isn't quarantined, since it stays open for all who ask. So its corrections and later levels wait behind it, a
// standing hold takes it, and an invoice that lacks it calls nobody.

// HoldKey returns the machine.Wait.Key of the items that wait for the hold of a customer's meter.
func HoldKey(customer, meter string) string { return customer + " " + meter }

// DoubledSQL reports whether the item d of weir.deliveries is doubled. It may be NULL instead of false.
const DoubledSQL = `(d.state = 'pending' AND d.wait_reason = '` + TwoSubscriptions + `')`

// Doubled is DoubledSQL for a record.
func Doubled(r *machine.Record) bool { return r.WaitReason == TwoSubscriptions }
