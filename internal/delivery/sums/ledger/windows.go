package ledger

import (
	"context"
	"fmt"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// Windows is a statement about raw usage, which need not have items.
type Windows struct {
	// SQL gets the lane as $1, the mode as $2, and then Args. Each of its rows begins with a tenant, an address and a
	// mapping version as in weir.address, and a time. The other columns are read into Columns.
	SQL     string
	Args    []any
	Columns []any
	// Sent maps a feature as it was mapped at that time, instead of as it would be sent now.
	Sent bool
	// Required makes it an error that the role may not read windows. A role that counts no raw usage need not.
	Required bool
}

const mayReadWindowsSQL = `
SELECT has_table_privilege('weir.windows', 'SELECT')
   AND has_function_privilege('weir.address(weir.windows)', 'EXECUTE')`

// itemOfWindowSQL surrounds Windows.SQL, and adds what an item of the window would look like.
const itemOfWindowSQL = `
SELECT coalesce(item_to ->> 'account', ''), coalesce(item_version, ''),
       item_to - '{lane,shadow,account,mode}'::text[]
       || jsonb_build_object('value', '1', 'timestamp', floor(extract(epoch FROM item_at))::bigint),
       CASE WHEN %t AND item_to ? 'feature' THEN (
            SELECT rule FROM weir.feature_rule($1, item_to ->> 'feature', coalesce(item_version, ''), NULL,
                                               date_trunc('second', item_at))) END,
       w.*
  FROM (%s) w (item_tenant, item_to, item_version, item_at)`

// EachWindow calls do for each row whose item the lane could send, with the customer, meter and time of that item.
func (p Part) EachWindow(ctx context.Context, w Windows, do func(tenant string, u Usage)) error {
	if !w.Required {
		if may, err := fetch.Value[bool](ctx, p.DB, "read windows", mayReadWindowsSQL); err != nil || !may {
			return err
		}
	}
	it := machine.Item{Exporter: p.Lane, Mode: p.Records.Mode(), SubjectKind: Window}
	columns := []any{
		&it.Account, &it.MappingVersion, (*[]byte)(&it.Payload), (*[]byte)(&it.FeatureRule),
		&it.TenantKey, nil, nil, nil,
	}
	args := append([]any{p.Lane, it.Mode}, w.Args...)
	rows := fetch.Rows(ctx, p.DB, "read windows", fmt.Sprintf(itemOfWindowSQL, w.Sent, w.SQL), args...)
	return rows.Each(append(columns, w.Columns...), func() error {
		if u, kind := p.Count(&it); kind == Used {
			do(it.TenantKey, u)
		}
		return nil
	})
}

// heldSQL returns what each held window owes, and the value of each large event that waits, addressed like a window of its
// own. One without a customer is on nobody's bill.
const heldSQL = `
SELECT w.tenant_key, a.address, a.mapping_version, w.last_at, w.owed
  FROM weir.windows w, weir.address(w) a
 WHERE w.held IS NOT NULL AND w.held <> 'no_customer' AND w.owed IS NOT NULL AND w.last_at >= $3
   AND a.address ->> 'lane' = $1
   AND a.address ->> 'mode' = $2
 UNION ALL
SELECT e.tenant_key, a.address, a.mapping_version, e.at, e.value
  FROM weir.large_events e,
       jsonb_populate_record(NULL::weir.windows, jsonb_build_object(
           'tenant_key', e.tenant_key, 'meter', e.meter, 'from_at', e.at, 'last_at', e.at, 'rows', 1, 'revision', 0)) w,
       weir.address(w) a
 WHERE e.state = 'waiting' AND e.at >= $3
   AND a.address ->> 'lane' = $1
   AND a.address ->> 'mode' = $2`

// EachHeld calls do for the usage of the held windows and of the large events that wait, from since on.
func (p Part) EachHeld(ctx context.Context, since time.Time, do func(*Entry)) error {
	var owed decimal.Decimal
	return p.EachWindow(ctx, Windows{SQL: heldSQL, Args: []any{since}, Columns: []any{&owed}}, func(_ string, u Usage) {
		u.Value = owed
		do(&Entry{Usage: u, Lacking: Held})
	})
}
