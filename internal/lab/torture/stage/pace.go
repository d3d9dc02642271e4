package stage

import (
	"math/rand/v2"
	"time"
)

// SetsPace reports whether a seed sets reconcile.requests_per_hour. Three in four leave it out, as most users do.
func SetsPace(seed uint64) bool { return rand.New(rand.NewPCG(seed, 106)).IntN(4) == 0 }

// DayInOneRound returns the reconcile.requests_per_hour with which one round asks for as many sums as a running relay does
// in a day by default. weir run --once has a single round.
func DayInOneRound(interval time.Duration) int {
	const usualPerHour = 12
	return usualPerHour * int(24*time.Hour/interval)
}
