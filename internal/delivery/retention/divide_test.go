package retention

import (
	"maps"
	"testing"

	"github.com/weir-relay/weir/internal/delivery/purge"
)

func TestDivide(t *testing.T) {
	const firstID = 1 << 40
	var items []member
	add := func(n int, series, shape, hour int32) {
		for range n {
			item := purge.Packable{ID: firstID + int64(len(items)), Series: series, Shape: shape, Hour: hour}
			items = append(items, newMember(item, firstID))
		}
	}
	add(600, 1, 7, 500_000) // too many for one pack
	add(60, 1, 7, 500_001)  // enough for an hour of their own
	add(10, 1, 7, 500_002)  // too few, so these two hours share a pack
	add(10, 1, 7, 500_003)
	add(1, 2, 7, 500_003) // another series never shares one
	divide(items)

	sizes := map[int32]int{}
	for _, it := range items {
		sizes[it.leader]++
	}
	if want := map[int32]int{0: 300, 300: 300, 600: 60, 660: 20, 680: 1}; !maps.Equal(sizes, want) {
		t.Errorf("the packs of each leader have %v items, want %v", sizes, want)
	}
}
