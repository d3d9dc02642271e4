package relay

import (
	"slices"
	"time"
)

// bounds are the upper ends of a Histogram's buckets, in milliseconds. weir.rollups stores the buckets by position.
var bounds = [...]float64{.25, .5, .75, 1, 1.5, 2, 3, 5, 10, 25, 50, 75, 100, 150, 250, 500, 1e3, 2.5e3, 10e3, 60e3, 600e3}

// Histogram counts durations. Its last bucket has those above ten minutes.
type Histogram [len(bounds) + 1]int64

func bucket(d time.Duration) int {
	i, _ := slices.BinarySearch(bounds[:], float64(d)/float64(time.Millisecond))
	return i
}

// Plus returns h with the counts of o added so many times; -1 subtracts them.
func (h Histogram) Plus(o Histogram, times int64) Histogram {
	for i := range h {
		h[i] += times * o[i]
	}
	return h
}

// Within returns how many durations are in the buckets up to that of d.
func (h Histogram) Within(d time.Duration) (n int64) {
	for _, count := range h[:bucket(d)+1] {
		n += count
	}
	return n
}

// Count returns how many durations there are.
func (h Histogram) Count() int64 { return h.Within(time.Hour) }

// Quantile estimates the duration below which the share q lies, as if each bucket were filled evenly. It returns ten
// minutes at most, and 0 if h is empty.
func (h Histogram) Quantile(q float64) time.Duration {
	rank, ms := q*float64(h.Count()), 0.0
	for i := 0; i < len(bounds) && rank > 0; i++ {
		ms += (bounds[i] - ms) * min(1, rank/float64(h[i]))
		rank -= float64(h[i])
	}
	return time.Duration(ms * float64(time.Millisecond))
}
