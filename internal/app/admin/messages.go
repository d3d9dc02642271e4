package admin

import "github.com/weir-relay/weir/internal/delivery/purpose"

// OnlyMessages reports whether nothing in the database is billed, or waits to be.
func (o *Overview) OnlyMessages() bool {
	return purpose.Lanes(o.types).OnlyMessages() && len(o.Usage) == 0
}

// messageLanes returns the names of the lanes that carry no usage.
func (f *Flow) messageLanes() (names []string) {
	for _, l := range f.Lanes {
		if l.OnlyMessages {
			names = append(names, l.Lane)
		}
	}
	return names
}
