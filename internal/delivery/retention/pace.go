package retention

import "time"

const (
	// step is how many items should become due between two removals.
	step = 5 * page
	// shortestPause limits how often the busiest lanes pay for a removal's fixed cost.
	shortestPause = 5 * time.Second
	// longRemoval is a duration that only a backlog explains.
	longRemoval = 30 * time.Second
)

// pace chooses the pauses of a lane by what its latest removals have found.
type pace struct {
	began time.Time
	took  time.Duration
	rate  float64 // items that become due in a second
	// fallsBehind is set once a long removal was followed by a longer one, and until one is short again.
	fallsBehind bool
}

// note records a removal.
func (p *pace) note(began time.Time, took time.Duration, removed int64) {
	elapsed := shortestPause // the first removal can't tell a backlog from a high rate
	if !p.began.IsZero() {
		elapsed = max(began.Sub(p.began), elapsed)
	}
	p.rate = max(float64(removed)/elapsed.Seconds(), p.rate/2) // one quiet moment doesn't make a quiet lane
	grows := p.took > longRemoval && took > p.took
	p.fallsBehind = grows || p.fallsBehind && took > longRemoval
	p.began = began
	p.took = took
}

// pause returns the time in which a step becomes due, up to longest.
func (p *pace) pause(longest time.Duration) time.Duration {
	if p.rate*longest.Seconds() <= step {
		return longest
	}
	perStep := time.Duration(step / p.rate * float64(time.Second))
	return min(max(perStep, shortestPause), longest)
}
