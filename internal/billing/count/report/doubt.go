package report

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/delivery/lostcommits"
)

// Doubt is how many items of a meter's windows are in doubt after a failover, and the first of them.
type Doubt struct {
	Source, Meter string
	Items, First  int64
}

const doubtsSQL = `
SELECT coalesce(named[1], ''), coalesce(named[2], ''), count(*), min(d.id)
  FROM weir.deliveries d
 CROSS JOIN LATERAL (SELECT subject_kind, subject_ref FROM weir.outbox WHERE id = d.id LIMIT 1) o,
       regexp_match(o.subject_ref, '^([a-z0-9_]+?)/(.+?)/\d{4}-\d\d-\d\dT') named
 WHERE d.exporter = ANY (ARRAY(SELECT DISTINCT exporter FROM weir.meters)) -- other lanes may have many for good
   AND ` + lostcommits.SQL + `
   AND o.subject_kind = '` + store.Kind + `'
 GROUP BY 1, 2`

// ReadDoubts returns the meters that have items in doubt.
func ReadDoubts(ctx context.Context, db store.Queryer) ([]Doubt, error) {
	return fetch.Structs[Doubt](ctx, db, "count items in doubt", doubtsSQL)
}
