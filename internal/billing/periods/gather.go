package periods

import (
	"context"
	"slices"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// A listing shows neither an earlier change of price nor a subscription that has ended. So a database that has become the
// first takes over what the others know, before it gives them anything.

// gather takes over the histories that another database knows better, and reports whether it has any at all.
func (l *Learner) gather(ctx context.Context, from DB) (some bool, err error) {
	all, err := fetch.Values[string](ctx, from, "read billing periods",
		`SELECT DISTINCT subscription FROM weir.periods WHERE exporter = $1`, l.Lane)
	if err != nil {
		return false, err
	}
	for ids := range slices.Chunk(all, subscriptionsAtOnce) {
		theirs, err := l.histories(ctx, from, ids)
		if err == nil {
			err = l.update(ctx, ids, func(id string, h *history) bool {
				t := theirs[id]
				longer := len(t.spans) - len(h.spans)
				if l.Schedules != nil { // each reading is complete
					longer = 0
				}
				if longer > 0 || longer == 0 && t.seenAt.After(h.seenAt) {
					*h = t
					return true
				}
				return false
			})
		}
		if err != nil {
			return false, err
		}
	}
	return len(all) > 0, nil
}
