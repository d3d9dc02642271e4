// Package sorted walks through maps in a fixed order.
package sorted

import (
	"iter"
	"maps"
	"slices"
)

// Map yields the entries of a map in the order of their names.
func Map[V any](m map[string]V) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		for _, name := range slices.Sorted(maps.Keys(m)) {
			if !yield(name, m[name]) {
				return
			}
		}
	}
}
