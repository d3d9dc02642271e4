package measure

import (
	"maps"
	"slices"
	"testing"
	"time"
)

func second(n int64) time.Time { return time.Unix(n, 0) }

// Two customers commit three events each.
var twoCommits = []usageCommit{{from: 0, to: 4, at: second(10)}, {from: 4, to: 6, at: second(11)}}

func TestUsageArrivesWithTheItemThatCompletesItsSum(t *testing.T) {
	received := []receivedUsage{
		{customer: "cus_0", quantity: 2, at: second(20)},
		{customer: "cus_0", quantity: 1, at: second(12)},
		{customer: "cus_1", quantity: 2, at: second(13)}, // its third event never arrives
	}
	var waits []float64
	timeUsage(twoCommits, 2, received, func(event timedEvent) { waits = append(waits, event.took.Seconds()) })
	if want := []float64{2, 3, 10, 3, 9}; !slices.Equal(waits, want) {
		t.Errorf("got %v, want %v", waits, want)
	}
}

// A right total doesn't hide that one customer was billed for another.
func TestSumsAreComparedForEachCustomer(t *testing.T) {
	billed := []receivedUsage{{customer: "cus_0", quantity: 3}, {customer: "cus_1", quantity: 2}, {customer: "cus_9", quantity: 1}}
	got := excesses(twoCommits, 2, billed)
	if want := map[string]int64{"cus_1": -1, "cus_9": 1}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
