package problem

// The kinds that package replication logs. That package stands below the parts of a relay, which declare the slot's
// other problems.
var (
	SlotGivenUp = Slots.Declare(Kind{Code: "slot.stopped", Severity: Warning,
		Title: "A relay has given up its slot"})
	SlotRecreated = Slots.Declare(Kind{Code: "slot.recreated", Severity: Ticket,
		Title: "A relay has created a new slot"})
)
