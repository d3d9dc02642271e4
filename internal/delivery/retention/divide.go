package retention

import (
	"cmp"
	"iter"
	"slices"

	"github.com/weir-relay/weir/internal/delivery/purge"
)

const (
	// mostInPack limits what a reader of one item has to unpack.
	mostInPack = 500
	// worthAPack is how many items make a pack's own bytes small beside theirs.
	worthAPack = 50
)

// member is a packable item of a slice. A slice can have a million, so a member takes only 16 bytes.
type member struct {
	id     int32 // counted from the slice's first id
	leader int32 // the lowest id of its pack, once divide has run
	series int32
	// These only say which items are alike. If two values are cut to the same, their items share a pack.
	shape, hour uint16
}

func newMember(item purge.Packable, firstID int64) member {
	return member{id: int32(item.ID - firstID), series: item.Series, shape: uint16(item.Shape), hour: uint16(item.Hour)}
}

// divide gives each item the leader of its pack.
//
// The sum of a pack is of most use if its items have one shape and one hour, so those get packs of their own wherever they
// are enough. The other items of a series share packs.
func divide(items []member) {
	order := func(a, b member) int {
		return cmp.Or(cmp.Compare(a.series, b.series), cmp.Compare(a.shape, b.shape), cmp.Compare(a.hour, b.hour))
	}
	byShape := func(a, b member) bool { return a.series == b.series && a.shape == b.shape }
	byHour := func(a, b member) bool { return order(a, b) == 0 }
	sort := func() {
		slices.SortFunc(items, func(a, b member) int { return cmp.Or(order(a, b), cmp.Compare(a.id, b.id)) })
	}

	sort()
	for shape := range split(items, byShape) {
		if len(shape) < worthAPack {
			for i := range shape {
				shape[i].shape = 0
			}
		}
	}
	sort()
	for hour := range split(items, byHour) {
		if len(hour) < worthAPack {
			for i := range hour {
				hour[i].hour = 0
			}
		}
	}
	sort()
	for alike := range split(items, byHour) {
		count := (len(alike) + mostInPack - 1) / mostInPack
		for pack := range slices.Chunk(alike, (len(alike)+count-1)/count) {
			for i := range pack {
				pack[i].leader = pack[0].id
			}
		}
	}
}

// split cuts items wherever two neighbours aren't alike.
func split(items []member, alike func(a, b member) bool) iter.Seq[[]member] {
	return func(yield func([]member) bool) {
		start := 0
		for i := range items {
			if i+1 == len(items) || !alike(items[i], items[i+1]) {
				if !yield(items[start : i+1]) {
					return
				}
				start = i + 1
			}
		}
	}
}
