package invoice

import (
	"cmp"
	"context"
	"maps"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
)

// touchedSQL returns the customers with an unsettled line, or with one that ends after usage of $3 and $4.
const touchedSQL = `
SELECT customer FROM weir.invoice_lines WHERE unsettled AND exporter = $1 AND mode = $2 AND invoice <> ''
 UNION
SELECT l.customer
  FROM unnest($3::text[], $4::timestamptz[]) u (customer, at)
  JOIN weir.invoice_lines l ON (l.exporter, l.mode, l.customer) = ($1, $2, u.customer) AND l.period_end + interval '1 minute' > u.at`

// touched returns the customers whose lines may have another result than the stored one. all means that any may.
func (r *round) touched(ctx context.Context) (customers []string, all bool, err error) {
	before, seen := r.SeenIn, map[string][2]int64{}
	if before == nil && !r.config.several() {
		before = map[string][2]int64{"": r.Seen}
	}
	var mu sync.Mutex // for all that the databases' calls change
	earliest := map[string]time.Time{}
	note := func(u *ledger.Entry) {
		mu.Lock()
		defer mu.Unlock()
		earliest[u.Customer] = ledger.Earlier(cmp.Or(earliest[u.Customer], u.At), u.At)
	}
	err = r.config.ledger().AtOnce(ctx, func(ctx context.Context, _ int, d ledger.Part) error {
		top, err := fetch.Value[int64](ctx, d.DB, "read the latest item",
			`SELECT coalesce(max(id), 0) FROM weir.deliveries`)
		if err != nil {
			return err
		}
		was := before[d.Label]
		var active, anyLine bool
		items := ledger.After(was[0]).Since(r.From)
		if was[0] == 0 { // all are new, and may be years' worth
			items = ledger.OfAnyCustomer.Since(r.now.Add(-lookBack))
			anyLine = top > 0
		}
		err = d.Each(ctx, items, func(e *ledger.Entry) {
			active = active || e.ID > was[1]
			anyLine = anyLine || e.Kind == ledger.Cancellation
			if e.Kind == ledger.Used {
				note(e)
			}
		})
		if err == nil {
			err = d.EachHeld(ctx, r.From, note)
		}
		mu.Lock()
		defer mu.Unlock()
		if active {
			r.ActiveAt = r.now
		}
		all, seen[d.Label] = all || anyLine || top < was[1], [2]int64{min(was[1], top), top} // a failover takes ids back
		return err
	})
	if err != nil {
		return nil, false, err
	}
	if !maps.EqualFunc(before, seen, func(_, _ [2]int64) bool { return true }) { // the total is that of other databases now
		r.SweptAt = time.Time{}
	}
	if r.Seen, r.SeenIn = seen[""], nil; r.config.several() {
		r.SeenIn = seen
	}
	var names []string
	var times []time.Time
	for name, at := range earliest {
		names = append(names, name)
		times = append(times, at)
	}
	if _, visits := r.feed.(*visitor); visits {
		names = r.Position.follow(names, r.now)
	}
	customers, err = fetch.Values[string](ctx, r.DB, "read the lines of new items",
		touchedSQL, r.Lane, r.Mode, names, times)
	return append([]string{}, customers...), all, err
}
