package clearing

import (
	"cmp"
	"maps"
	"slices"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// An hour's sum has a surplus: some of its unrouted items, or usage that the database has lost, and nothing says which. A
// lost history has sent the older items, except for a few that were in flight. If it has sent others instead, the hour
// still isn't billed more than was used.

// divide returns the items to send, those that count as a part of the surplus, and how much the sum lacks even then.
//
// It sends new items that make up what the sum lacks. If none do, the rest of the surplus is usage that the database has
// lost: so it keeps back the largest amount that can be in the surplus. That no longer follows once the hour was divided,
// and it then sends as much as fits.
func (b *oldBucket) divide(formula ledger.Formula, excess decimal.Decimal) (lacking, counted []int64, rest int64) {
	slices.SortFunc(b.unrouted, func(x, y unroutedItem) int { return cmp.Or(y.at.Compare(x.at), cmp.Compare(y.id, x.id)) })
	weights, places := make([]int64, len(b.unrouted)), make([]int, len(b.unrouted))
	var total decimal.Decimal
	for i, it := range b.unrouted {
		weight := it.value
		if formula == ledger.Count {
			weight = decimal.New(1, 0)
		}
		total = total.Add(weight)
		weights[i] = decimal.Min(weight, largestSum.Add(largestSum)).IntPart()
		places[i] = i
	}
	want := decimal.Min(total.Sub(excess), largestSum).IntPart()
	spared := surplus(weights, want)
	if spared == nil && want > 0 && !b.divided && total.LessThanOrEqual(largestSum) {
		if most, sum, isBest := addUpTo(weights, places, excess.Ceil().IntPart()); isBest {
			spared = most
			want = total.IntPart() - sum
		}
	}
	for i, it := range b.unrouted {
		if spared[i] || weights[i] > want {
			counted = append(counted, it.id)
			continue
		}
		lacking = append(lacking, it.id)
		want -= weights[i]
	}
	slices.Sort(counted)
	return lacking, counted, max(want, 0)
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
		if places, reached, _ := addUpTo(weights, candidates[max(0, len(candidates)-mostHoles):], sum-want); reached == sum-want {
			return places
		}
	}
	return nil
}

// addUpTo returns some of the places whose weights add up to want or as little less as it finds, the last ones by
// preference. isBest reports that no others come nearer.
func addUpTo(weights []int64, places []int, want int64) (taken map[int]bool, reached int64, isBest bool) {
	reachedBy := map[int64]int{0: -1}
	isBest = true
	for _, place := range slices.Backward(places) {
		if reached == want || len(reachedBy) > mostSums {
			isBest = reached == want
			break
		}
		for _, sum := range slices.Collect(maps.Keys(reachedBy)) {
			if _, known := reachedBy[sum+weights[place]]; !known && sum+weights[place] <= want {
				reachedBy[sum+weights[place]] = place
				reached = max(reached, sum+weights[place])
			}
		}
	}
	taken = map[int]bool{}
	for left := reached; left > 0; left -= weights[reachedBy[left]] {
		taken[reachedBy[left]] = true
	}
	return taken, reached, isBest
}
