package reconcile

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/machine"
)

// ConfirmInvoiced confirms items that invoices account for, and their twins, without a request. An invoice.Keeper calls
// it. levels has the meters that count the last value. It leaves the hours that only their own sums can decide.
func (r *Reconciler) ConfirmInvoiced(ctx context.Context, items []*ledger.Entry, levels map[string]bool) error {
	if len(items) == 0 {
		return nil
	}
	p, err := r.reach(ctx)
	if err != nil {
		return err
	}
	buckets, err := p.collectInvoiced(ctx, items)
	if err != nil || len(buckets) == 0 {
		return err
	}
	keys, err := json.Marshal(slices.Collect(maps.Keys(buckets)))
	if err != nil {
		return err
	}
	if err := p.each(func(d *site) error { return d.readParts(ctx, string(keys), buckets) }); err != nil {
		return err
	}
	if err := p.findTwins(ctx, buckets); err != nil {
		return err
	}
	forgotten := p.sites[0].now.Add(-r.config.Keep)
	maps.DeleteFunc(buckets, func(k Key, b *bucket) bool { // weir.buckets keeps the one level that the provider has
		return levels[k.Meter] && len(b.expected().Numbers(Last)) != 1 && k.Hour.After(forgotten)
	})
	_, err = p.confirmAll(ctx, slices.Collect(maps.Values(buckets)))
	if errors.Is(err, errChanged) { // a round of sums came first, and the line is looked at again
		err = nil
	}
	return errors.Join(err, p.each(func(d *site) error {
		_, err := d.DB.Exec(ctx, unlistFinishedSQL, r.config.Exporter, string(keys))
		return machine.Wrap("remove finished entries", err)
	}))
}

// collectInvoiced returns the buckets of items and their twins. It leaves out an item that has another claim by now,
// and the hours that differ or have items in doubt: an invoice shows neither hours nor dimensions.
func (r *pass) collectInvoiced(ctx context.Context, items []*ledger.Entry) (map[Key]*bucket, error) {
	invoiced := map[ledger.Likeness]*ledger.Entry{}
	for _, e := range items {
		invoiced[e.Likeness(r.config.Local)] = e
	}
	buckets := map[Key]*bucket{}
	err := r.each(func(d *site) error {
		return d.changes(ctx, ledger.AcceptedCopies(items), func(e *ledger.Entry) {
			it := invoiced[e.Likeness(r.config.Local)]
			if it != nil && (it.Ref() == e.Ref() || len(r.sites) > 1 && it.Database != e.Database) {
				at(buckets, keyOf(e)).add(d, d.shareOf(e))
			}
		})
	})
	if err != nil {
		return nil, err
	}
	if err := r.drifted(ctx, scope{}, func(d drift) { delete(buckets, d.Key) }); err != nil {
		return nil, err
	}
	return buckets, r.eachUsed(ctx, ledger.InDoubt, func(e *ledger.Entry) { delete(buckets, keyOf(e)) })
}

const (
	// keysSQL has the keys of $2, and ofKeySQL finds the rows of each by index.
	keysSQL  = `jsonb_to_recordset($2::text::jsonb) AS k (mode text, meter text, customer text, hour timestamptz)`
	ofKeySQL = `WHERE (exporter, mode, meter, customer, hour) = ($1, k.mode, k.meter, k.customer, k.hour) OFFSET 0`

	partsSQL = `
SELECT k.*, b.*
  FROM ` + keysSQL + `,
       LATERAL (SELECT events, value, last_at, last_value FROM weir.buckets ` + ofKeySQL + `) b`

	unlistFinishedSQL = `
DELETE FROM weir.awaiting o
 WHERE id = ANY (ARRAY(SELECT id FROM ` + keysSQL + `, LATERAL (SELECT id FROM weir.awaiting ` + ofKeySQL + `) a))
   AND ` + finishedSQL
)

// readParts adds what the database has confirmed of buckets, whose keys are given as JSON.
func (r *site) readParts(ctx context.Context, keys string, buckets map[Key]*bucket) error {
	var k Key
	var known ledger.Total
	var lastAt *time.Time
	var last decimal.NullDecimal
	columns := []any{&k.Mode, &k.Meter, &k.Customer, &k.Hour, &known.Events, &known.Sum, &lastAt, &last}
	return fetch.Rows(ctx, r.DB, "read buckets", partsSQL, r.config.Exporter, keys).Each(columns, func() error {
		k.Hour = k.Hour.UTC()
		known.Latest = nil
		if lastAt != nil {
			known.Latest = []ledger.Event{{Value: last.Decimal, At: *lastAt}}
		}
		b := buckets[k]
		b.concerns(r)
		b.parts[r.Label] = known
		b.confirmed.Plus(known)
		return nil
	})
}
