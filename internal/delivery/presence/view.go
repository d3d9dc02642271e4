package presence

import (
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/machine"
)

// view is what a relay has last read about the others.
type view struct {
	mu         sync.Mutex // also guards the other fields of Presence
	others     []home.Relay
	read       time.Time                  // when that reading began
	scopesSeen map[string][]otherScope    // by lane: the scopes of recent relays that differ from this relay's
	leaves     map[string][]machine.Scope // by lane: those, and the scopes of its destinations that this relay can't send to
	altered    time.Time                  // when leaves last changed, or a relay had gone
	recorded   map[string]bool            // by lane: weir.home has its destination, or it is being written

	reading   sync.Mutex // held while the view is read again
	recording sync.Mutex // held while a destination is written
}

// restartTakes is how long the scope of a relay still counts after a reading has lacked it: it may only be restarting.
const restartTakes = 30 * time.Second

// otherScope is the scope of another relay.
type otherScope struct {
	machine.Scope
	missed time.Time // the first reading without it; zero while it runs
}

func sameScope(a, b machine.Scope) bool { return a.Equal(b) && a.Rules == b.Rules }

func sameRelay(a, b home.Relay) bool { return a.Owner == b.Owner && a.StartedAt.Equal(b.StartedAt) }

// see stores a reading that began at began.
func (v *view) see(me home.Relay, others []home.Relay, began time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if began.Before(v.read) {
		return
	}
	scopes, leaves, recorded := map[string][]otherScope{}, map[string][]machine.Scope{}, map[string]bool{}
	for name, ours := range me.Lanes {
		var all []otherScope
		for _, r := range others {
			if theirs, both := r.Lanes[name]; both && theirs.Aside == "" {
				all = append(all, otherScope{Scope: theirs.Scope})
			}
		}
		leaves[name], recorded[name] = me.Destinations.Beyond(name, ours), me.Destinations.Knows(name, ours)
		for _, o := range v.scopesSeen[name] {
			if o.missed.IsZero() {
				o.missed = began
			}
			if began.Sub(o.missed) < restartTakes {
				all = append(all, o)
			}
		}
		for _, o := range all {
			known := slices.ContainsFunc(scopes[name], func(k otherScope) bool { return sameScope(k.Scope, o.Scope) })
			if !known && !sameScope(ours.Scope, o.Scope) {
				scopes[name], leaves[name] = append(scopes[name], o), append(leaves[name], o.Scope)
			}
		}
	}
	for name, now := range leaves {
		if !slices.EqualFunc(now, v.leaves[name], sameScope) {
			v.altered = time.Now()
		}
	}
	for _, known := range v.others {
		if !slices.ContainsFunc(others, func(r home.Relay) bool { return sameRelay(r, known) }) {
			v.altered = time.Now()
		}
	}
	v.others, v.read, v.scopesSeen, v.leaves, v.recorded = others, began, scopes, leaves, recorded
}

// nextReading returns when the scope of a relay that has gone no longer counts, or other if that is earlier.
func (v *view) nextReading(other time.Time) time.Time {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, scopes := range v.scopesSeen {
		for _, o := range scopes {
			if ends := o.missed.Add(restartTakes); !o.missed.IsZero() && ends.Before(other) {
				other = ends
			}
		}
	}
	return other
}

// alteredAfter reports whether the scopes have changed, or a relay has gone, since a time.
func (v *view) alteredAfter(t time.Time) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.altered.After(t)
}
