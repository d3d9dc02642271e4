package ledger

import (
	"context"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// The reason of an acknowledgement after a failover is these two texts, with an item's id between them.
const (
	CorrectedItem   = "the provider had item "
	CorrectedReason = " from a history of the database that is lost, and the difference is billed"
)

const surplusesSQL = `
SELECT item, sum(value)
  FROM weir.acknowledgements,
       CAST(substring(reason FROM '^` + CorrectedItem + `(\d{1,18})` + CorrectedReason + `$') AS bigint) item
 WHERE exporter = $1
   AND mode = $2
   AND hour > $3::timestamptz - interval '1 hour'
   AND actor = 'weir'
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
