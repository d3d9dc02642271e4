package schedule

import "time"

// ProbeReach was the number of items that were claimed for one probe.
//
// Deprecated: a probe claims only the item that Queue.ChooseProbe returns.
const ProbeReach = 100

// Suspect reports whether an item's key has to wait.
//
// Deprecated: Queue.ChooseProbe chooses probes.
func (f *Flow) Suspect(key, _ string, now time.Time) bool {
	r := f.known(subject{key: key})
	return now.Before(r.askedUntil) || now.Before(r.trialAt)
}
