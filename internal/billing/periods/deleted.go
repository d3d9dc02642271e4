package periods

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// The provider drops all further usage of a customer who is deleted. A round only notes the deletion, which comes with
// the changes of subscriptions. Whether any usage is owed is for the comparison of invoices to say.

const (
	// deletedFor is how long a deletion is noted. By then a search of all customers has seen it.
	deletedFor = 26 * time.Hour
	// showsWithin is how long after a deletion it shows whether the customer's usage goes on.
	showsWithin = 10 * time.Minute
)

const withPeriodsSQL = `
SELECT name
  FROM unnest($2::text[]) name
 WHERE EXISTS (SELECT FROM (SELECT exporter FROM weir.periods WHERE customer = name OFFSET 0) p WHERE exporter = $1)`

// noteDeleted brings State.Deleted up to date with the deletions since State.Followed. It leaves out customers without
// a metered subscription, whose usage no invoice has billed before either.
func (r *round) noteDeleted(ctx context.Context, deleted map[string]time.Time) error {
	s := r.state
	maps.DeleteFunc(deleted, func(customer string, _ time.Time) bool { return !s.Deleted[customer].IsZero() })
	maps.DeleteFunc(s.Deleted, func(_ string, at time.Time) bool { return r.now.Sub(at) > deletedFor })
	for _, at := range s.Deleted {
		r.tellsDeleted = r.tellsDeleted || s.Followed.Sub(at) < showsWithin && r.now.Sub(at) >= showsWithin
	}
	if len(deleted) == 0 {
		return nil
	}
	subscribers, err := fetch.Values[string](ctx, r.DB, "look for deleted customers", withPeriodsSQL,
		r.Lane, slices.Collect(maps.Keys(deleted)))
	for _, customer := range subscribers {
		if s.Deleted == nil {
			s.Deleted = map[string]time.Time{}
		}
		s.Deleted[customer] = deleted[customer]
		r.tellsDeleted = true
	}
	return err
}

// Deleted returns when each of a lane's subscribers was deleted, if that was within about a day.
func Deleted(ctx context.Context, db DB, lane string) (map[string]time.Time, error) {
	return fetch.Value[map[string]time.Time](ctx, db, "read the deleted customers",
		`SELECT coalesce((SELECT result -> 'deleted' FROM weir.audits WHERE kind = $1), '{}')`, kind+lane)
}
