package count

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

const replacedSQL = `
UPDATE weir.windows w
   SET next_at = now()
  FROM weir.outbox o
 WHERE o.id = ANY ($1::bigint[]) AND o.subject_kind = '` + store.Kind + `'
   AND w.tenant_key = o.tenant_key AND w.aggregate IN ('max', 'unique')
   AND ` + store.ItemOfWindowSQL

// Replaced has the periods of these items judged again, in the transaction that replaces them. A replacement may carry a
// maximum to a customer who has been billed for it from zero since: the next cut takes the surplus back. Other items than
// those of windows are ignored.
func Replaced(ctx context.Context, tx pgx.Tx, items []int64) error {
	_, err := tx.Exec(ctx, replacedSQL, items)
	return fetch.Wrap("schedule a new check of the usage behind the replaced items", err)
}
