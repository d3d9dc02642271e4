package torture

import "math/rand/v2"

// A blow is the one major strike of a seed of make chaos. It may lose commits or replace the server, so no history of
// the rows exists, and only the judge decides.
type blow struct {
	kind string
	days int // how many pass: one during the blow, and another before a person settles uncertain items
}

// The seed's last digit selects its blow.
var blows = []blow{
	{"none", 0}, {"failover", 0}, {"restore", 2}, {"cutover", 0}, {"staging", 2},
	{"copy-back", 2}, {"night", 2}, {"pooler", 0}, {"slow-answers", 0}, {"failing-customer", 0},
}

// minorStrikes come before and after a blow.
var minorStrikes = []string{"kill", "freeze-long", "cut-all", "crash-postgres", "storm"}

// drawBlow returns the plan of a seed of make chaos.
func drawBlow(seed uint64, o Options) *Plan {
	r := rand.New(rand.NewPCG(seed, 1))
	b := dealt(seed, blows...)
	p := &Plan{Seed: seed, Blow: b.kind, Days: b.days, Live: true, Relays: 1 + r.IntN(3), Calls: pick(r, 0, 8)}
	if o.Relays > 0 {
		p.Relays = o.Relays
	}
	if variant(p, false, true) {
		p.Poisoned = r.IntN(2)
		p.Deleted = p.Poisoned == 0
	}
	var middle []Strike
	switch b.kind {
	case "none":
	case "pooler":
		p.Pooler = "session"
	case "failing-customer":
		p.Poisoned, p.Deleted = 1, false
	case "failover":
		p.Relays, p.Calls = max(p.Relays, 2), 0 // one has calls in flight, the other finds the later items
		middle = append(middle, Strike{Kind: "planned-switchover"})
		fallthrough
	default:
		middle = append(middle, p.strike(r, b.kind))
	}
	minor := func() Strike { return p.strike(r, pick(r, minorStrikes...)) }
	p.Tracks = [][]Strike{append(append([]Strike{minor(), minor()}, middle...), minor())}
	if b.kind == "none" {
		p.Tracks[0] = append([]Strike{p.strike(r, meterGoesAway)}, p.Tracks[0]...)
	}
	return p
}

// variant selects by the seed's tens digit, so that the variants of a blow take turns.
func variant[T any](p *Plan, all ...T) T { return dealt(p.Seed/uint64(len(blows)), all...) }
