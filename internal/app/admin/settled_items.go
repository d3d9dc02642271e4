package admin

import "github.com/weir-relay/weir/machine"

// Settled stands in a table of states for the items that are rejected, quarantined or uncertain, but wait for nobody:
// a person has replaced or abandoned them.
const Settled machine.State = "settled"

// Shown returns a lane's numbers of items as people see them. The states that call for a person have only the items of
// the queue, and the rest is Settled. If the queue isn't known, it returns states.
func (w *Waiting) Shown(lane string, states map[machine.State]int64) map[machine.State]int64 {
	if w == nil {
		return states
	}
	queued := map[machine.State]int64{}
	for _, g := range w.Groups {
		queued[g.State] += g.byLane[lane]
	}
	shown := map[machine.State]int64{}
	for state, n := range states {
		shown[state] = n
		if state == machine.Rejected || state == machine.Quarantined || state == machine.Uncertain {
			shown[state] = min(n, queued[state])
			shown[Settled] += n - shown[state]
		}
	}
	return shown
}
