package invoice

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/exporter/stripe/payload"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
)

// item is an item of the lane, and what has become of it.
type item struct {
	machine.Item
	state               machine.State
	abandoned           bool
	lacking             Code       // why the usage of a window has no item; "" for an item
	attempted, accepted *time.Time // the first attempt; nil if there was none
	database            string     // its label; "" unless there are several
	copied              bool       // another database has an item with its identity
	guessed             bool       // see machine.GuessedMeterSQL
	pass                int        // which of the database's queries has found it

	surplus decimal.Decimal // see reconcile.Surpluses
}

// ahead is more than usage may lie in the future when a provider accepts it.
const ahead = time.Hour

// earlySQL leaves out the items that were enqueued long before $3. A lane quarantines usage that is more than a day ahead.
const earlySQL = `
   AND o.inserted_at >= $3::timestamptz - interval '35 days'`

// itemsSQL selects the items that may concern usage from a time on. One that was accepted before $3 has none, and
// cancels none.
const itemsSQL = columnsSQL + `
  FROM weir.deliveries d
  JOIN weir.outbox o ON o.id = d.id` + sinceSQL

const columnsSQL = `
SELECT d.id, d.state, d.abandoned_at IS NOT NULL, d.first_attempt_at, d.accepted_at,
       o.inserted_at, o.tenant_key, o.subject_kind, o.subject_ref, o.destination_account, o.mapping_version, o.identity, o.payload,
       ` + machine.FeatureRuleSQL + `, ` + machine.GuessedMeterSQL

const sinceSQL = `
 WHERE d.exporter = $1
   AND o.mode = $2
   AND (d.accepted_at IS NULL OR d.accepted_at >= $3)`

// indexedSQL uses outbox_customer_idx, in which cancellations have the customer "". The planner has no statistics
// for that index, so LIMIT 1 keeps each look-up of a delivery one by index.
const indexedSQL = columnsSQL + `
  FROM weir.outbox o
 CROSS JOIN LATERAL (SELECT * FROM weir.deliveries WHERE id = o.id LIMIT 1) d` + sinceSQL + earlySQL + `
   AND o.exporter = $1
   AND ` + hasCustomerSQL

const (
	hasCustomerSQL = `(o.subject_kind = 'adjustment' OR o.payload ? 'customer')`
	customerSQL    = `hashtext(CASE WHEN o.subject_kind = 'adjustment' THEN '' ELSE o.payload ->> 'customer' END)`
)

// selection is a query for items, and its argument $4.
type selection struct {
	sql   string
	which any
}

// ofCustomers selects the items of some customers, and of a few others.
func ofCustomers(customers []string) selection {
	return selection{indexedSQL + `
   AND ` + customerSQL + ` = ANY (ARRAY(SELECT hashtext(c) FROM unnest($4::text[]) c))`, customers}
}

// ofAnyCustomer selects the usage of all customers. It steps through the index from one to the next.
var ofAnyCustomer = selection{indexedSQL + `
   AND o.subject_kind <> $4
   AND ` + customerSQL + ` = ANY (ARRAY(
       WITH RECURSIVE customers (hash) AS (
           (SELECT ` + customerSQL + ` FROM weir.outbox o WHERE ` + hasCustomerSQL + ` ORDER BY 1 LIMIT 1)
            UNION ALL
           SELECT (SELECT ` + customerSQL + ` FROM weir.outbox o WHERE ` + hasCustomerSQL + ` AND ` + customerSQL + ` > c.hash ORDER BY 1 LIMIT 1)
             FROM customers c
            WHERE c.hash IS NOT NULL)
       SELECT hash FROM customers))`, payload.Adjustment}

// ofAll also selects the usage that names no customer. It reads all items, so no timer may use it.
var ofAll = selection{itemsSQL + earlySQL + `
   AND o.subject_kind <> $4`, payload.Adjustment}

// eachItem calls do for the selected items that may concern usage from since on.
func (c *Config) eachItem(ctx context.Context, db machine.DB, q selection, since time.Time, do func(*item)) error {
	it := item{Item: machine.Item{Exporter: c.Lane, Mode: c.Records.Mode()}}
	var identity []byte
	rows, err := db.Query(ctx, q.sql, it.Exporter, it.Mode, since.Add(-ahead), q.which)
	return machine.Each("read items", rows, err, []any{
		&it.ID, &it.state, &it.abandoned, &it.attempted, &it.accepted,
		&it.InsertedAt, &it.TenantKey, &it.SubjectKind, &it.SubjectRef, &it.Account, &it.MappingVersion, &identity, (*[]byte)(&it.Payload),
		(*[]byte)(&it.FeatureRule), &it.guessed,
	}, func() error {
		copy(it.Identity[:], identity)
		do(&it)
		return nil
	})
}

// removedSQL returns a time from which on no confirmed usage was removed, or no row if the lane has lost no item. Each
// of three times is one:
//   - The latest removal.
//   - The oldest confirmation that is left, since items are removed by that time. The day allows for a pass of retention
//     that is under way. Looking only at the first items can make this time later, which is safe.
//   - The latest hour with confirmed usage, which weir.buckets keeps for $2 seconds.
const removedSQL = `
SELECT least(at,
             (SELECT min(confirmed_at) + interval '1 day'
                FROM (SELECT confirmed_at FROM weir.deliveries WHERE exporter = $1 AND confirmed_at IS NOT NULL ORDER BY id LIMIT 1000) oldest),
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

// rank orders items as they were enqueued. A held window would get the latest item.
func (it *item) rank() int64 {
	switch {
	case it.lacking != "":
		return math.MaxInt64
	case it.database != "": // each database has ids of its own
		return it.InsertedAt.UnixMicro()
	}
	return it.ID
}

// name returns how a person finds the item.
func (it *item) name() string {
	if it.database == "" {
		return fmt.Sprint("item ", it.ID)
	}
	return fmt.Sprintf("item %d of database %s", it.ID, it.database)
}
