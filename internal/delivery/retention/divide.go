package retention

import (
	"cmp"
	"slices"

	"github.com/weir-relay/weir/internal/delivery/purge"
)

const (
	// mostInPack limits what a reader of one item has to unpack.
	mostInPack = 500
	// worthAPack is how many items make a pack's own bytes small beside theirs.
	worthAPack = 50
)

// divide sorts items into packs. The sum of a pack is of most use if its items have one shape and one hour, so those get
// packs of their own wherever they are enough. The other items of a series share packs.
func divide(items []purge.Packable) (packs [][]purge.Packable) {
	order := func(a, b purge.Packable) int {
		return cmp.Or(cmp.Compare(a.Series, b.Series), cmp.Compare(a.Shape, b.Shape), cmp.Compare(a.Hour, b.Hour))
	}
	byShape := func(a, b purge.Packable) bool { return a.Series == b.Series && a.Shape == b.Shape }
	byHour := func(a, b purge.Packable) bool { return order(a, b) == 0 }
	sort := func() {
		slices.SortFunc(items, func(a, b purge.Packable) int { return cmp.Or(order(a, b), cmp.Compare(a.ID, b.ID)) })
	}

	sort()
	for _, shape := range split(items, byShape) {
		if len(shape) < worthAPack {
			for i := range shape {
				shape[i].Shape = 0
			}
		}
	}
	sort()
	for _, hour := range split(items, byHour) {
		if len(hour) < worthAPack {
			for i := range hour {
				hour[i].Hour = 0
			}
		}
	}
	sort()
	for _, alike := range split(items, byHour) {
		count := (len(alike) + mostInPack - 1) / mostInPack
		packs = slices.AppendSeq(packs, slices.Chunk(alike, (len(alike)+count-1)/count))
	}
	return packs
}

// split cuts items wherever two neighbours aren't alike.
func split(items []purge.Packable, alike func(a, b purge.Packable) bool) (parts [][]purge.Packable) {
	start := 0
	for i := range items {
		if i+1 == len(items) || !alike(items[i], items[i+1]) {
			parts = append(parts, items[start:i+1])
			start = i + 1
		}
	}
	return parts
}
