package customers

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// A provider takes no usage of a deleted customer, and gives no sums. Nobody can change that, so no person is asked:
//
//   - Items that it refused, or accepted only after the deletion, are abandoned by the actor "weir".
//   - For earlier items its acceptance is the last word, so they are confirmed.
//   - Old items are sent without asking the sums, since no invoice can bill them a second time.
//
// The comparison of invoices still counts them all, and finds what is owed and on no line. Steps can be repeated.

// refusedSQL selects the items that wait for a person because the provider lacks their customer.
const refusedSQL = `
  FROM weir.deliveries d
  JOIN weir.outbox o ON o.id = ANY (ARRAY[d.id])
 WHERE d.attention
   AND (d.exporter, o.mode) = ($1, $2)
   AND d.state IN ('rejected', 'quarantined')
   AND split_part(d.last_error, ':', 1) IN ('customer_not_found', 'meter_event_customer_not_found')
   AND o.payload ->> 'customer' IS NOT NULL`

const refusedCustomersSQL = `
SELECT o.payload ->> 'customer'` + refusedSQL + `
 UNION
SELECT customer
  FROM weir.drifts
 WHERE (exporter, mode) = ($1, $2) AND resolved_at IS NULL AND side = 'unclear' AND found = 0`

const refusedItemsSQL = `SELECT d.id, d.lease_token, o.identity` + refusedSQL + ` AND o.payload ->> 'customer' = $3`

// SettleDeleted finishes the items and hours of deleted customers.
func SettleDeleted(ctx context.Context, r *lane.Run) error {
	var customers []string
	err := r.Each(func(d *lane.Shard) error {
		found, err := fetch.Values[string](ctx, d.DB, "read refused customers",
			refusedCustomersSQL, r.Config.Exporter, r.Config.Records.Mode())
		customers = ledger.Names(customers, found)
		return err
	})
	if err != nil {
		return err
	}
	deleted, err := r.Shards[0].DeletedAmong(ctx, customers)
	for customer, at := range sorted.Map(deleted) {
		failed := r.Each(func(d *lane.Shard) error { return abandonRefused(ctx, d, customer, at) })
		if failed == nil {
			failed = closeHours(ctx, r, customer, at)
		}
		err = errors.Join(err, failed)
	}
	return err
}

// abandonRefused abandons the items that the provider has refused or dropped since it deleted their customer.
func abandonRefused(ctx context.Context, d *lane.Shard, customer string, deleted time.Time) error {
	to := machine.Destination{Exporter: d.Config.Exporter, Mode: d.Config.Records.Mode()}
	cause := machine.Cause{Code: "customer_not_found", Detail: customer + " is deleted at the provider"}
	var dropped []machine.Refusal
	err := d.Part().Each(ctx, ledger.Awaiting(deleted).Named([]string{customer}), func(e *ledger.Entry) {
		if e.Kind == ledger.Used && !e.Duplicate {
			to.Account = cmp.Or(e.Account, to.Account)
			dropped = append(dropped, machine.Refusal{Identity: e.Identity, Cause: cause})
		}
	})
	if err != nil {
		return err
	}
	err = pgx.BeginFunc(ctx, d.DB, func(tx pgx.Tx) error {
		store := machine.NewStore(tx, machine.DefaultPolicy())
		if _, err := store.Report(ctx, to, dropped); err != nil {
			return err
		}
		var items []machine.Version
		var ref machine.Ref
		var identity []byte
		rows := fetch.Rows(ctx, tx, "read", refusedItemsSQL, to.Exporter, to.Mode, customer)
		err := rows.Each([]any{&ref.ID, &ref.Token, &identity}, func() error {
			items = append(items, machine.Version{Ref: ref, Identity: [32]byte(identity)})
			return nil
		})
		if err == nil {
			_, err = store.AbandonAll(ctx, items, machine.Operator{Actor: "weir", Reason: cause.Detail})
		}
		return err
	})
	return fetch.Wrap("abandon the items of the deleted customer "+customer, err)
}

// closeHours confirms what the provider had accepted for a customer before it was deleted, and resolves the drifts.
func closeHours(ctx context.Context, r *lane.Run, customer string, deleted time.Time) error {
	s := compare.Scope{Mode: r.Config.Records.Mode(), Customer: customer}
	items := ledger.Awaiting(time.Time{}).Until(r.Shards[0].Now).Named([]string{customer})
	buckets, err := compare.Collect(ctx, r.Shards, s, items)
	if err == nil {
		err = compare.EachDrift(ctx, r.Shards, s, func(d compare.Drift) { compare.BucketAt(buckets, d.Key).Concerns(d.In) })
	}
	for _, q := range compare.Plan(buckets, nil) {
		if err == nil {
			err = compare.AddConfirmed(ctx, r.Shards, q, compare.Scope{Among: buckets}, buckets)
		}
	}
	if err != nil {
		return err
	}
	for key, b := range buckets {
		_, failed := compare.Confirm(ctx, r.Lane, &compare.Comparison{Key: key, Bucket: b})
		err = errors.Join(err, failed)
	}
	r.Config.Logger.Info("reconcile: the customer is deleted, so its hours are closed without the provider's sums",
		"customer", customer, "deleted", units.Time(deleted), "hours", len(buckets))
	return err
}
