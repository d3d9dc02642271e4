package count

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// Correct has windows emit the difference between what the provider has billed and what their items say. items are the
// ids of those that it had already when they were sent, from a history of the database that is lost; surplus is what it
// has beyond all items of the hour, negative if it has less. It returns false, and changes nothing, if it can't tell
// which window the surplus belongs to. Package internal/billing/reconcile/internal/repair says when relays call it.
func Correct(ctx context.Context, tx pgx.Tx, items []int64, surplus decimal.Decimal) (bool, error) {
	tag, err := tx.Exec(ctx, correctSQL, items, surplus.String())
	return tag.RowsAffected() > 0, fetch.Wrap("correct counted usage by the provider's sum", err)
}

// A failover can lose a cut whose items were sent. The cut that follows counts the same rows, and later ones, and gives
// its items the same identifiers. The provider then keeps the values that it has. So the items are sent all the same,
// which takes the identifiers from whoever still runs on the lost history; and once the provider's own sum is known,
// the windows emit what is missing under revisions that the lost history can't have reached.

// correctSQL changes the windows of items, if it is clear which of them the difference belongs to: all are of one
// series, and no edge lies between them. The latest of them gets it. Each item counts once, since its window is a leap
// ahead of it afterwards.
//
// A highest value or a number of things belongs to a billing period, of which the provider's sum covers an hour: there
// a person decides.
const correctSQL = `
WITH items AS MATERIALIZED (
    SELECT tenant_key, subject_ref, substring(subject_ref FROM '\d+$')::bigint AS revision,
           regexp_match(subject_ref, '^([a-z0-9_]+?)/(.+?)/(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ)/') AS named
      FROM weir.items_by_id($1::bigint[])
     WHERE subject_kind = '` + store.Kind + `'
), found AS MATERIALIZED (
    SELECT w.source, w.tenant_key, w.meter, w.from_at, w.dimensions
      FROM items o
      JOIN weir.windows w ON w.source = o.named[1] AND w.tenant_key = o.tenant_key AND w.meter = o.named[2]
                         AND w.from_at >= o.named[3]::timestamptz AND w.from_at < o.named[3]::timestamptz + interval '1 second'
                         AND ` + store.ItemOfWindowSQL + `
     WHERE w.revision < o.revision + 1000000
       AND w.aggregate IN ('sum', 'count', 'last', 'time_weighted')
), clear AS MATERIALIZED (
    SELECT latest
      FROM (SELECT min(tenant_key) AS tenant, min(meter) AS meter, min(from_at) AS first, max(from_at) AS latest
              FROM found
            HAVING count(*) = cardinality($1::bigint[])
               AND count(DISTINCT (source, tenant_key, meter, dimensions)) = 1) f,
           weir.period(f.tenant, f.meter, f.first) p
     WHERE f.latest < p.until
)
UPDATE weir.windows w
   SET revision = w.revision + 1000000,
       emitted = w.emitted + CASE WHEN w.from_at = c.latest THEN $2::text::numeric ELSE 0 END,
       corrected = w.corrected - CASE WHEN w.from_at = c.latest AND w.aggregate <> 'last' THEN $2::text::numeric ELSE 0 END,
       next_at = CASE WHEN w.from_at = c.latest THEN now() ELSE w.next_at END
  FROM clear c
 WHERE (w.source, w.tenant_key, w.meter, w.from_at, w.dimensions) IN (SELECT * FROM found)`
