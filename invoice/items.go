package invoice

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
)

// item is an item of the lane, and what has become of it.
type item struct {
	machine.Item
	state               machine.State
	abandoned           bool
	attempted, accepted *time.Time // the first attempt; nil if there was none
}

// ahead is more than usage may lie in the future when a provider accepts it.
const ahead = time.Hour

// itemsSQL has no index to use: only the exporter knows an item's customer, meter and time. An item that was accepted
// before $3 has no usage in any of the periods, and cancels none.
const itemsSQL = `
SELECT d.id, d.state, d.abandoned_at IS NOT NULL, d.first_attempt_at, d.accepted_at,
       o.inserted_at, o.tenant_key, o.subject_kind, o.subject_ref, o.destination_account, o.mapping_version, o.identity, o.payload
  FROM weir.deliveries d
  JOIN weir.outbox o ON o.id = d.id
 WHERE d.exporter = $1
   AND o.mode = $2
   AND (d.accepted_at IS NULL OR d.accepted_at >= $3)
   AND (o.subject_kind = $4) = $5`

// eachItem calls do for the lane's items that may concern usage from since on: those of one kind, or all others.
func (c *Config) eachItem(ctx context.Context, tx pgx.Tx, since time.Time, kind string, of bool, do func(*item)) error {
	it := item{Item: machine.Item{Exporter: c.Lane, Mode: c.Records.Mode()}}
	var identity []byte
	rows, err := tx.Query(ctx, itemsSQL, it.Exporter, it.Mode, since.Add(-ahead), kind, of)
	return machine.Each("read items", rows, err, []any{
		&it.ID, &it.state, &it.abandoned, &it.attempted, &it.accepted,
		&it.InsertedAt, &it.TenantKey, &it.SubjectKind, &it.SubjectRef, &it.Account, &it.MappingVersion, &identity, (*[]byte)(&it.Payload),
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
