package ledger

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
)

// These statements read samples, so their cost doesn't grow with the history.
const (
	confirmedAmountsSQL = `
SELECT EXISTS (SELECT
                 FROM (SELECT events, value
                         FROM weir.buckets
                        WHERE exporter = @lane AND mode = @mode AND meter = @meter
                        LIMIT 10000) b
                WHERE value <> events),
       ARRAY(SELECT unnest(items[:100])
               FROM (SELECT items
                       FROM weir.awaiting
                      WHERE exporter = @lane AND mode = @mode AND meter = @meter
                      LIMIT 100) a)`

	latestAcceptedSQL = `
SELECT id
  FROM weir.deliveries
 WHERE accepted_at IS NOT NULL
   AND confirmed_at IS NULL
 ORDER BY accepted_at DESC
 LIMIT 10000`
)

// HasAmounts reports whether the provider has accepted usage for a meter with another value than 1. It looks at the
// confirmed hours, at the items that wait for their hour's sum, and at the latest items, which aren't listed yet.
func (p Part) HasAmounts(ctx context.Context, meter string) (has bool, _ error) {
	var listed []int64
	args := pgx.NamedArgs{"lane": p.Lane, "mode": p.Records.Mode(), "meter": meter}
	err := fetch.Rows(ctx, p.DB, "read a meter's hours", confirmedAmountsSQL, args).One(&has, &listed)
	if has || err != nil && !pgerr.Missing(err) { // a relay that doesn't reconcile need not read them
		return has, err
	}
	latest, err := fetch.Values[int64](ctx, p.DB, "read the latest accepted items", latestAcceptedSQL)
	if err != nil {
		return false, err
	}
	one := decimal.NewFromInt(1)
	err = p.Each(ctx, Accepted(append(listed, latest...)), func(e *Entry) {
		if e.Exporter == p.Lane && e.Meter == meter && !e.Value.Equal(one) {
			has = true
		}
	})
	return has, err
}
