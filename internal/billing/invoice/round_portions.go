package invoice

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/progress"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// This file ends a portion of customers after many items. A customer with an item in each second takes a minute or
// more, so a portion with a dozen of them would outlast each round, and never be saved.

// itemsInPortion is after how many items a portion takes no further customer. Reading them takes a few seconds.
const itemsInPortion = 200_000

func (r *round) itemsInPortion() int { return cmp.Or(r.mostItems, itemsInPortion) }

// countItemsSQL counts the items of the customers $1 that were enqueued since $2, in their order, until it has found $3.
const countItemsSQL = `
SELECT n - 1, count(*)
  FROM (SELECT n
          FROM unnest($1::text[]) WITH ORDINALITY c (name, n), LATERAL (
               (SELECT FROM weir.outbox o
                 WHERE ` + ledger.IndexedSQL + ` AND ` + ledger.CustomerSQL + ` = hashtext(name) AND o.inserted_at >= $2
                 ORDER BY o.inserted_at DESC
                 LIMIT $3)
                UNION ALL
               SELECT FROM weir.packs k, generate_series(1, k.items)
                WHERE hashtext(k.customer) = hashtext(name) AND k.inserted_until >= $2) o
         LIMIT $3) found
 GROUP BY n`

// countItems returns for each name how many items all databases have. Counts beyond a full portion are too low.
func (r *round) countItems(ctx context.Context, names []string, since time.Time) ([]int, error) {
	counts := make([]int, len(names))
	var mu sync.Mutex
	err := r.config.Ledger().AtOnce(ctx, func(ctx context.Context, _ int, d ledger.Part) error {
		var i, items int
		rows := fetch.Rows(ctx, d.DB, "count items", countItemsSQL, names, since, r.itemsInPortion())
		return rows.Each([]any{&i, &items}, func() error {
			mu.Lock()
			defer mu.Unlock()
			counts[i] += items
			return nil
		})
	})
	return counts, err
}

// fitting returns how many of some customers, from the first on, make a portion.
func (r *round) fitting(ctx context.Context, customers []string) (int, error) {
	if len(customers) == 1 {
		return 1, nil
	}
	var names []string
	var owners []int // for each name, the index of its customer
	for i, customer := range customers {
		names = append(names, customer)
		if v := r.Position.Visits[customer]; v != nil {
			names = append(names, v.Aliases...)
		}
		for len(owners) < len(names) {
			owners = append(owners, i)
		}
	}
	counts, err := r.countItems(ctx, names, r.now.Add(-store.Recent))
	if err != nil {
		return 0, err
	}
	items := 0
	for i, n := range counts {
		items += n
		if items >= r.itemsInPortion() {
			return owners[i] + 1, nil
		}
	}
	return len(customers), nil
}

const (
	// firstPortion is how many customers each step of a round begins with, so that it gets somewhere even if it is soon killed.
	firstPortion = 25
	// portionTakes is about how long a portion should take.
	portionTakes = 10 * time.Second
	// savedPerSecond limits how many bytes of progress a round writes.
	savedPerSecond = 100_000
)

// nextPortion returns how many customers follow a portion of some size that began at a time.
func nextPortion(size int, began time.Time) int {
	fit := size * int(portionTakes.Milliseconds()) / int(time.Since(began).Milliseconds()+1)
	return max(1, min(fit, 2*size, progress.CustomersAtOnce))
}
