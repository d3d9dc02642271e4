package olditems

import (
	"cmp"
	"maps"
	"slices"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/ledger"
)

// An hour's sum has some of its unrouted items, and nothing says which. A lost history has sent the older ones, except
// for a few that were in flight. If it has sent others instead, the hour still isn't billed more than weir has of it.

// divide returns new items that make up what the sum lacks, or else as much of it as fits, and the other items.
func (b *oldBucket) divide(formula ledger.Formula, lacks decimal.Decimal) (lacking, counted []int64) {
	slices.SortFunc(b.unrouted, func(x, y unroutedItem) int { return cmp.Or(y.at.Compare(x.at), cmp.Compare(y.id, x.id)) })
	want := decimal.Min(lacks, largestSum).IntPart()
	weights := make([]int64, len(b.unrouted))
	for i, it := range b.unrouted {
		weights[i] = 1
		if formula != ledger.Count {
			weights[i] = decimal.Min(it.value, largestSum.Add(largestSum)).IntPart()
		}
	}
	spared := surplus(weights, want)
	for i, it := range b.unrouted {
		if spared[i] || weights[i] > want {
			counted = append(counted, it.id)
			continue
		}
		lacking = append(lacking, it.id)
		want -= weights[i]
	}
	slices.Sort(counted)
	return lacking, counted
}

// largestSum keeps the arithmetic within an int64.
var largestSum = decimal.New(1, 15)

// These bound the search for an exact sum.
const (
	mostHoles = 64      // among how many of the oldest candidates it looks
	mostSums  = 1 << 14 // that it remembers
)

// surplus returns the places of some weights, without which the first weights add up to want. It is nil if it finds none.
func surplus(weights []int64, want int64) map[int]bool {
	var candidates []int
	var sum int64
	for i, tries := 0, 0; i < len(weights) && tries < mostHoles; i++ {
		if weights[i] > want {
			continue
		}
		candidates = append(candidates, i)
		if sum += weights[i]; sum < want {
			continue
		}
		tries++
		if places, found := addUpTo(weights, candidates[max(0, len(candidates)-mostHoles):], sum-want); found {
			return places
		}
	}
	return nil
}

// addUpTo returns some of the places whose weights add up to want, the last ones by preference.
func addUpTo(weights []int64, places []int, want int64) (map[int]bool, bool) {
	reachedBy := map[int64]int{0: -1}
	for _, place := range slices.Backward(places) {
		if _, found := reachedBy[want]; found || len(reachedBy) > mostSums {
			break
		}
		for _, sum := range slices.Collect(maps.Keys(reachedBy)) {
			if _, known := reachedBy[sum+weights[place]]; !known && sum+weights[place] <= want {
				reachedBy[sum+weights[place]] = place
			}
		}
	}
	if _, found := reachedBy[want]; !found {
		return nil, false
	}
	taken := map[int]bool{}
	for ; want > 0; want -= weights[reachedBy[want]] {
		taken[reachedBy[want]] = true
	}
	return taken, true
}
