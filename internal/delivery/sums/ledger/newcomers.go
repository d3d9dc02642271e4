package ledger

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// itemsOfNameSQL selects the items o of the customer name in the lane $1.
const itemsOfNameSQL = `
  FROM weir.outbox o
 WHERE ` + IndexedSQL + ` AND ` + CustomerSQL + ` = hashtext(name) AND o.payload ->> 'customer' = name
   AND o.exporter = $1` + throughCustomerIndexSQL

// noPackSQL is the condition that the customer name has no packed item in the lane $1 that was enqueued before $3.
const noPackSQL = `
   AND (SELECT true FROM weir.packs
         WHERE hashtext(customer) = hashtext(name) AND customer = name AND exporter = $1 AND inserted_from < $3
         ORDER BY inserted_until
         LIMIT 1) IS NULL`

const firstEnqueuedSQL = `
SELECT name
  FROM unnest($2::text[]) name
 WHERE least((SELECT o.inserted_at` + itemsOfNameSQL + ` ORDER BY o.inserted_at LIMIT 1),
             (SELECT inserted_from FROM weir.packs
               WHERE hashtext(customer) = hashtext(name) AND customer = name AND exporter = $1
               ORDER BY inserted_until
               LIMIT 1)) >= $3`

// FirstEnqueued returns those of some customers whose first item in a database was enqueued since a time.
func (l Ledger) FirstEnqueued(ctx context.Context, customers []string, since time.Time) ([]string, error) {
	if len(customers) == 0 {
		return nil, nil
	}
	found := make([][]string, len(l))
	err := l.AtOnce(ctx, func(ctx context.Context, i int, p Part) (err error) {
		found[i], err = fetch.Values[string](ctx, p.DB, "look for new customers", firstEnqueuedSQL, p.Lane, Names(customers), since)
		return err
	})
	return Names(found...), err
}

// firstAcceptedSQL reads no more items than Stripe's ordinary endpoint takes in a few minutes.
const firstAcceptedSQL = `
SELECT name
  FROM (SELECT o.payload ->> 'customer' AS name, max(d.accepted_at) AS at
          FROM (SELECT id, accepted_at FROM weir.deliveries
                 WHERE accepted_at >= $3 AND confirmed_at IS NULL AND exporter || '' = $1 AND state || '' = 'accepted'
                 ORDER BY accepted_at DESC
                 LIMIT 200000) d,
               LATERAL (SELECT * FROM weir.outbox WHERE id = d.id OFFSET 0) o
         WHERE o.mode = $2 AND o.payload ->> 'customer' <> ''
         GROUP BY 1
        OFFSET 0) recent
 WHERE (SELECT true` + itemsOfNameSQL + `
           AND (SELECT accepted_at FROM weir.deliveries WHERE id = o.id) < $3
         ORDER BY o.inserted_at
         LIMIT 1) IS NULL` + noPackSQL + `
 ORDER BY at DESC, name`

// FirstAccepted returns the customers of whom the provider has accepted items since a time, and none before, the latest
// first. It leaves out those whose items are all confirmed.
func (p Part) FirstAccepted(ctx context.Context, since time.Time) ([]string, error) {
	return fetch.Values[string](ctx, p.DB, "look for new customers", firstAcceptedSQL, p.Lane, p.Records.Mode(), since)
}
