package inspect

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// This file reads what people may have done about the usage of rejected items, without touching the items.

// writtenOffSQL finds the lines whose write-off covers items that wait for a person. Decisions of earlier releases
// don't say so, but have left nothing open. In the lanes $3, a line may name its customer otherwise than the items do.
const writtenOffSQL = `
SELECT exporter, mode, meter, period_start,
       period_end + CASE invoice WHEN '' THEN interval '1 second' ELSE '0' END,
       coalesce(facts #> '{Line,Aliases}', '[]') || to_jsonb(customer)
  FROM weir.invoice_lines
 WHERE exporter = ANY ($1)
   AND (customer = ANY ($2) OR exporter = ANY ($3))
   AND written_off <> 0
   AND (decisions @? '$[*].stuck' OR NOT unsettled AND result @> '{"causes": [{"code": "rejected"}]}')`

// laterSQL finds what producers have enqueued in a lane after the item $2, if it shares a tenant, customer or
// timestamp with one of the items $3.
const laterSQL = `
WITH rejected AS MATERIALIZED (SELECT tenant_key, payload FROM weir.outbox WHERE id = ANY ($3))
SELECT id
  FROM (SELECT id, exporter, tenant_key, subject_kind, subject_ref, payload FROM weir.outbox
         UNION ALL
        SELECT id, exporter, tenant_key, subject_kind, subject_ref, payload
          FROM weir.packed_items
         WHERE last_id > $2
           AND (tenant_key IN (SELECT tenant_key FROM rejected)
                OR customer IN (SELECT payload ->> 'customer' FROM rejected)
                OR used_from <= (SELECT max(weir.used_at(payload)) FROM rejected)
                   AND used_until >= (SELECT min(weir.used_at(payload)) FROM rejected))) items
 WHERE exporter = $1 AND id > $2 AND subject_kind NOT IN ('window', 'carry') AND subject_ref !~ '~\d+$'
   AND (tenant_key IN (SELECT tenant_key FROM rejected)
        OR payload -> 'customer' IN (SELECT payload -> 'customer' FROM rejected)
        OR payload -> 'timestamp' IN (SELECT payload -> 'timestamp' FROM rejected))
 LIMIT $4`

// correctionsSQL adds until when corrections may be missing. Where items were removed, one of more than a day ago may
// be among them. Packed ones leave no row in weir.removed_items.
const correctionsSQL = `
SELECT ARRAY(` + laterSQL + `),
       CASE WHEN EXISTS (SELECT FROM weir.removed_items WHERE exporter = $1)
              OR EXISTS (SELECT FROM weir.removals WHERE confirmed ? $1::text OR unconfirmed ? $1::text)
            THEN now() - interval '1 day' ELSE 'epoch' END`

// WriteOff is an invoice line whose write-off covers the items that wait for a person.
type WriteOff struct {
	Lane, Mode, Meter string
	Start, End        time.Time
	Names             []string // of its customer
}

// WriteOffs returns those of some customers in some lanes, and all in the lanes whose customers have aliases.
func WriteOffs(ctx context.Context, db machine.DB, lanes, customers, aliased []string) ([]WriteOff, error) {
	return fetch.Structs[WriteOff](ctx, db, "read write-offs", writtenOffSQL, lanes, customers, aliased)
}

// Corrections returns up to limit items after an item, among which are any corrections of a lane's rejected items.
// Those that were enqueued before unseen may be missing.
func Corrections(ctx context.Context, db machine.DB, lane string, after int64, rejected []int64, limit int) (ids []int64, unseen time.Time, err error) {
	err = fetch.Rows(ctx, db, "look for corrections", correctionsSQL, lane, after, rejected, limit).One(&ids, &unseen)
	return ids, unseen, err
}
