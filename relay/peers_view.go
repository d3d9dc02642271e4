package relay

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/home"
	"github.com/weir-relay/weir/machine"
)

// view is what a relay has last read about the others.
type view struct {
	mu       sync.Mutex // also guards the other fields of presence
	others   []home.Relay
	read     time.Time                  // when that reading began
	leaves   map[string][]machine.Scope // by lane: the scopes of others that differ from this relay's
	altered  time.Time                  // when leaves last changed
	recorded map[string]bool            // by lane: weir.home has its destination, or it is being written

	reading   sync.Mutex // held while the view is read again
	recording sync.Mutex // held while a destination is written
}

// see stores a reading that began at began.
func (v *view) see(me home.Relay, others []home.Relay, began time.Time) {
	leaves, recorded := map[string][]machine.Scope{}, map[string]bool{}
	for name, ours := range me.Lanes {
		leaves[name], recorded[name] = me.Destinations.Beyond(name, ours), me.Destinations.Knows(name, ours)
		for _, r := range others {
			if theirs, both := r.Lanes[name]; both && theirs.Aside == "" && !ours.Equal(theirs.Scope) {
				leaves[name] = append(leaves[name], theirs.Scope)
			}
		}
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if began.Before(v.read) {
		return
	}
	if !maps.EqualFunc(leaves, v.leaves, func(a, b []machine.Scope) bool { return slices.EqualFunc(a, b, machine.Scope.Equal) }) {
		v.altered = time.Now()
	}
	v.others, v.read, v.leaves, v.recorded = others, began, leaves, recorded
}
