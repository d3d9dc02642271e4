package payers

import (
	"context"
	"slices"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// The statements take a lane, a customer, the provider's meter, and the time from which its usage is held.

// mostHeldItems limits how many of a customer's items are read.
const mostHeldItems = 5_000

// heldItemsSQL returns how many items it has read, up to $5, and what the open ones come to by the formula $6.
const heldItemsSQL = `
SELECT count(*), coalesce(CASE $6::text WHEN 'count' THEN count(value)
                                        WHEN 'last' THEN (max(ARRAY[id, value]) FILTER (WHERE value IS NOT NULL))[2]
                                        ELSE sum(value) END, 0)
  FROM (SELECT o.id, (
               SELECT substring(o.payload ->> 'value' FROM '^-?[0-9]{1,30}(?:[.][0-9]{1,30})?$')::numeric
                 FROM weir.deliveries d
                WHERE d.id = o.id AND d.open AND o.exporter = $1 AND o.payload ->> 'customer' = $2
                  AND $3 = coalesce(o.payload ->> 'meter', (
                      SELECT rule ->> 'meter' FROM weir.feature_rule($1, o.payload ->> 'feature', o.mapping_version, NULL, now())))) AS value
          FROM weir.outbox o
         WHERE ` + ledger.IndexedSQL + ` AND ` + ledger.CustomerSQL + ` = hashtext($2)
           AND o.inserted_at >= $4::timestamptz - interval '1 hour'
         ORDER BY o.inserted_at DESC
         LIMIT $5
        OFFSET 0) items`

// heldWindowsSQL adds up the raw usage that has no item yet. Most of it gathers behind a held one.
const heldWindowsSQL = `
SELECT coalesce(sum(rest), 0)
  FROM (SELECT w, total - emitted - coalesce(written_off, 0) AS rest
          FROM weir.windows w
         WHERE next_at IS NOT NULL AND held IS NULL AND aggregate <> 'last' AND last_at >= date_trunc('minute', $4::timestamptz)
           AND tenant_key = ANY ($2::text || ARRAY(
               SELECT tenant_key FROM weir.customers WHERE hashtext(customer) = hashtext($2) AND customer = $2))
        OFFSET 0) due, weir.address(due.w) a
 WHERE a.address ->> 'lane' = $1 AND a.address ->> 'customer' = $2
   AND $3 = coalesce(a.address ->> 'meter', (
       SELECT rule ->> 'meter' FROM weir.feature_rule($1, a.address ->> 'feature', a.mapping_version, NULL, now())))`

// CountHeld returns an overlap with the usage that waits now. Its own amounts are those of the latest round, which may
// have been before any usage. They still stand where they are larger and this database doesn't show all.
func CountHeld(ctx context.Context, db machine.DB, s periods.State, o periods.Overlap) (periods.Overlap, error) {
	if !o.Holds {
		return o, nil
	}
	const step = "add up the usage that two subscriptions would bill"
	o.Doubled = slices.Clone(o.Doubled)
	for i, d := range o.Doubled {
		var read int
		var inItems decimal.Decimal
		rows := fetch.Rows(ctx, db, step, heldItemsSQL, s.Lane, o.Customer, d.Event, d.Since, mostHeldItems, d.Formula)
		if err := rows.One(&read, &inItems); err != nil {
			return o, err
		}
		inWindows, err := fetch.Value[decimal.Decimal](ctx, db, step, heldWindowsSQL, s.Lane, o.Customer, d.Event, d.Since)
		if err != nil && !pgerr.Missing(err) { // a role that counts no raw usage need not read windows
			return o, err
		}
		waiting := inItems.Add(inWindows)
		showsAll := read < mostHeldItems && s.Term == "" // only one of several databases has a term
		if showsAll || waiting.Abs().GreaterThan(d.Waiting.Abs()) {
			o.Doubled[i].Waiting = waiting
		}
	}
	return o, nil
}
