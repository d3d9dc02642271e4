package invoice

import (
	"context"
	"math"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/exporter/stripe/payload"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
)

// item is an item of the lane, and what has become of it.
type item struct {
	machine.Item
	state               machine.State
	abandoned           bool
	held                bool       // it is a held window, which has no item yet
	attempted, accepted *time.Time // the first attempt; nil if there was none
}

// ahead is more than usage may lie in the future when a provider accepts it.
const ahead = time.Hour

// itemsSQL selects the items that may concern usage from a time on. One that was accepted before $3 has none, and
// cancels none.
const itemsSQL = columnsSQL + `
  FROM weir.deliveries d
  JOIN weir.outbox o ON o.id = d.id` + sinceSQL

const columnsSQL = `
SELECT d.id, d.state, d.abandoned_at IS NOT NULL, d.first_attempt_at, d.accepted_at,
       o.inserted_at, o.tenant_key, o.subject_kind, o.subject_ref, o.destination_account, o.mapping_version, o.identity, o.payload`

const sinceSQL = `
 WHERE d.exporter = $1
   AND o.mode = $2
   AND (d.accepted_at IS NULL OR d.accepted_at >= $3)`

// ofCustomersSQL uses outbox_customer_idx, in which cancellations have the customer "". The planner has no statistics
// for that index, so LIMIT 1 keeps each look-up of a delivery one by index.
const ofCustomersSQL = columnsSQL + `
  FROM weir.outbox o
 CROSS JOIN LATERAL (SELECT * FROM weir.deliveries WHERE id = o.id LIMIT 1) d` + sinceSQL + `
   AND o.exporter = $1
   AND (o.subject_kind = 'adjustment' OR o.payload ? 'customer')
   AND hashtext(CASE WHEN o.subject_kind = 'adjustment' THEN '' ELSE o.payload ->> 'customer' END)
       = ANY (ARRAY(SELECT hashtext(c) FROM unnest($4::text[]) c))`

const ofAllSQL = itemsSQL + `
   AND o.subject_kind <> $4`

// eachItem calls do for the items that a query selects by since and one more argument.
func (c *Config) eachItem(ctx context.Context, db machine.DB, sql string, since time.Time, which any, do func(*item)) error {
	it := item{Item: machine.Item{Exporter: c.Lane, Mode: c.Records.Mode()}}
	var identity []byte
	rows, err := db.Query(ctx, sql, it.Exporter, it.Mode, since.Add(-ahead), which)
	return machine.Each("read items", rows, err, []any{
		&it.ID, &it.state, &it.abandoned, &it.attempted, &it.accepted,
		&it.InsertedAt, &it.TenantKey, &it.SubjectKind, &it.SubjectRef, &it.Account, &it.MappingVersion, &identity, (*[]byte)(&it.Payload),
	}, func() error {
		copy(it.Identity[:], identity)
		do(&it)
		return nil
	})
}

// eachUsage calls do for the usage of the customers' items and held windows, in one snapshot; nil stands for all
// customers. cancel is the item that cancels the usage, or nil. It returns the time up to which items may have been removed.
func (c *Config) eachUsage(ctx context.Context, since time.Time, customers []string, do func(it, cancel *item, u reconcile.Usage), unreadable func(*item)) (forgotten time.Time, err error) {
	cancels := map[[32]byte]*item{}
	visit := func(it *item) {
		switch u, readable := c.Records.Usage(&it.Item); {
		case !readable:
			unreadable(it)
		case u.Cancels == nil:
			do(it, cancels[it.Identity], u)
		case cancels[*u.Cancels] == nil || prevails(it, cancels[*u.Cancels]):
			cancels[*u.Cancels] = new(*it)
		}
	}
	sql, which := ofAllSQL, any(payload.Adjustment)
	if customers != nil {
		sql, which = ofCustomersSQL, customers
	}
	err = pgx.BeginTxFunc(ctx, c.DB, pgx.TxOptions{IsoLevel: pgx.RepeatableRead, AccessMode: pgx.ReadOnly}, func(tx pgx.Tx) error {
		// Cancellations come first, so that no usage has to be kept.
		if err := c.eachItem(ctx, tx, ofCustomersSQL, since, []string{""}, visit); err != nil {
			return err
		}
		if err := c.eachItem(ctx, tx, sql, since, which, visit); err != nil {
			return err
		}
		if err := c.eachHeld(ctx, tx, since, func(u reconcile.Usage) { do(&item{held: true}, nil, u) }); err != nil {
			return err
		}
		forgotten, err = c.forgottenUntil(ctx, tx)
		return err
	})
	return forgotten, err
}

// removedSQL returns a time from which on no confirmed usage was removed, or no row if the lane has lost no item. Each
// of three times is one:
//   - The latest removal.
//   - The oldest confirmation that is left, since items are removed by that time. The day allows for a pass of retention
//     that is under way.
//   - The latest hour with confirmed usage, which weir.buckets keeps for $2 seconds.
const removedSQL = `
SELECT least(at,
             (SELECT min(confirmed_at) + interval '1 day' FROM weir.deliveries WHERE exporter = $1),
             (SELECT greatest(max(hour), now() - $2 * interval '1 second') FROM weir.buckets WHERE exporter = $1))
  FROM coalesce((SELECT max(removed_at) FROM weir.removed_items WHERE exporter = $1),
                (SELECT now() FROM weir.removals WHERE removed ? $1::text LIMIT 1)) AS at
 WHERE at IS NOT NULL`

// forgottenUntil returns the time up to which the lane may have had usage in items that were removed, or zero.
func (c *Config) forgottenUntil(ctx context.Context, tx pgx.Tx) (time.Time, error) {
	until, err := machine.RemovedUntil(ctx, tx, c.Lane)
	if err != nil {
		return until, err
	}
	var at time.Time
	rows, err := tx.Query(ctx, removedSQL, c.Lane, reconcile.Defaults().Keep.Seconds())
	err = machine.Each("read what was removed", rows, err, []any{&at}, func() error {
		if at = at.Add(ahead); at.After(until) {
			until = at
		}
		return nil
	})
	return until, err
}

// rank orders the levels of one second. A held window would get the latest item.
func (it *item) rank() int64 {
	if it.held {
		return math.MaxInt64
	}
	return it.ID
}
