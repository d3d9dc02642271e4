package payload

import (
	"cmp"
	"slices"

	"github.com/weir-relay/weir/internal/base/setting"
)

// Misnamed is a key that events have in place of one of their meter's dimensions, such as modle for model.
type Misnamed struct {
	Dimension string // of the meter; the events lack it
	Key       string // the events have it, and the meter doesn't know it
}

// MisnamedDimensions compares a meter's dimensions with the keys of its events' dimensions, one list for each event or
// kind of event. It finds the events that lack a dimension and have an unknown key. The result is sorted.
//
// An application may leave a dimension out, and may record keys that no price depends on. So a key that some event has
// beside the dimension doesn't stand for that dimension, unless the two differ only by a typing error.
func MisnamedDimensions(dimensions []string, events [][]string) []Misnamed {
	var found []Misnamed
	beside := map[Misnamed]bool{}
	for _, keys := range events {
		for _, key := range keys {
			if slices.Contains(dimensions, key) {
				continue
			}
			meant := setting.Nearest(key, dimensions)
			for _, dimension := range dimensions {
				pair := Misnamed{Dimension: dimension, Key: key}
				switch {
				case !slices.Contains(keys, dimension):
					if meant == "" || meant == dimension {
						found = append(found, pair)
					}
				case meant == "":
					beside[pair] = true
				}
			}
		}
	}
	found = slices.DeleteFunc(found, func(m Misnamed) bool { return beside[m] })
	slices.SortFunc(found, func(a, b Misnamed) int {
		return cmp.Or(cmp.Compare(a.Dimension, b.Dimension), cmp.Compare(a.Key, b.Key))
	})
	return slices.Compact(found)
}

// In reports whether an event with these keys has the mistake.
func (m Misnamed) In(keys []string) bool {
	return slices.Contains(keys, m.Key) && !slices.Contains(keys, m.Dimension)
}
