package invoice

import (
	"context"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
)

// A role that counts no raw usage needs no privileges on its tables.
const mayReadHeldSQL = `
SELECT has_table_privilege('weir.windows', 'SELECT') AND has_function_privilege('weir.address(weir.windows)', 'EXECUTE')`

// heldSQL returns what each held window owes, and a payload like that of its item. A window without a customer
// belongs to no line.
const heldSQL = `
SELECT a.address ->> 'account', coalesce(a.mapping_version, ''), w.owed::text,
       a.address - '{lane,account,mode}'::text[] || jsonb_build_object('value', '1', 'timestamp', floor(extract(epoch FROM w.last_at))::bigint)
  FROM weir.windows w, weir.address(w) a
 WHERE w.held IS NOT NULL AND w.held <> 'no_customer' AND w.owed IS NOT NULL AND w.last_at >= $3
   AND a.address ->> 'lane' = $1
   AND a.address ->> 'mode' = $2`

// eachHeld calls do for the usage of the lane's held windows from since on.
func (c *Config) eachHeld(ctx context.Context, db reconcile.DB, since time.Time, do func(reconcile.Usage)) error {
	var may bool
	if err := db.QueryRow(ctx, mayReadHeldSQL).Scan(&may); err != nil || !may {
		return machine.Wrap("read held windows", err)
	}
	it := machine.Item{Exporter: c.Lane, Mode: c.Records.Mode(), SubjectKind: "window"}
	var owed decimal.Decimal
	rows, err := db.Query(ctx, heldSQL, it.Exporter, it.Mode, since)
	return machine.Each("read held windows", rows, err, []any{&it.Account, &it.MappingVersion, &owed, (*[]byte)(&it.Payload)}, func() error {
		if u, readable := c.Records.Usage(&it); readable {
			u.Value = owed
			do(u)
		}
		return nil
	})
}
