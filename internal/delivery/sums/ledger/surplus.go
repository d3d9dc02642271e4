package ledger

import (
	"context"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// CorrectedItemSQL is the item whose surplus from a lost history a row of weir.acknowledgements has, or NULL. Releases
// up to 0.3.0 have recorded it only in the reason.
const CorrectedItemSQL = `coalesce(item_id, CASE actor WHEN 'weir' THEN
       substring(reason FROM '^the provider had item (\d{1,18}) from a history of the database')::bigint END)`

const surplusesSQL = `
SELECT item, sum(value)
  FROM weir.acknowledgements, ` + CorrectedItemSQL + ` item
 WHERE exporter = $1
   AND mode = $2
   AND hour > $3::timestamptz - interval '1 hour'
   AND undone_at IS NULL
   AND item IS NOT NULL
 GROUP BY item`

// Surpluses returns, by item, how much more the provider keeps from a lost history than the item says, for usage from
// since on. Later items make up for these amounts, so whoever adds up items must add them too.
func Surpluses(ctx context.Context, db machine.DB,
	lane, mode string, since time.Time) (map[int64]decimal.Decimal, error) {
	all := map[int64]decimal.Decimal{}
	var item int64
	var amount decimal.Decimal
	rows := fetch.Rows(ctx, db, "read corrections after failovers", surplusesSQL, lane, mode, since)
	return all, rows.Each([]any{&item, &amount}, func() error {
		all[item] = amount
		return nil
	})
}
