package settle

import "slices"

// Effect is what an obstacle does to the policy. Of several, the last one here holds.
type Effect int

// The effects.
const (
	Allows   Effect = iota // it only concerns a person
	Defers                 // no open line can take the usage, but a later one may
	Bars                   // the usage isn't carried. It may be free, or be written off
	Doubts                 // only a person may decide
	Suspends               // nothing is decided until the provider has done something, however long that takes
	Delays                 // nothing is decided in this round. If that lasts, a person is needed
)

// Obstacle is a reason not to carry usage. The zero value is none.
type Obstacle struct {
	Effect  Effect
	Why     string
	Refuses bool // a person can't carry it either, instead of being warned
}

// Refuse returns an obstacle that also stops a person.
func (e Effect) Refuse(why string) Obstacle { return Obstacle{Effect: e, Why: why, Refuses: true} }

// Warn returns an obstacle that a person may overrule.
func (e Effect) Warn(why string) Obstacle { return Obstacle{Effect: e, Why: why} }

// If returns the obstacle if a condition holds, and otherwise none.
func (o Obstacle) If(holds bool) Obstacle {
	if holds {
		return o
	}
	return Obstacle{}
}

// Worst returns the first of the obstacles with the strongest effect.
func Worst(all ...Obstacle) Obstacle {
	return slices.MaxFunc(append([]Obstacle{{}}, all...), func(a, b Obstacle) int { return int(a.Effect - b.Effect) })
}
