package report

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5/pgtype/zeronull"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// Series is what is counted of a tenant's meter for one combination of dimensions. Values are exact decimals.
type Series struct {
	Source     string    `json:"source"`
	TenantKey  string    `json:"tenant_key"`
	Meter      string    `json:"meter"`
	Dimensions string    `json:"dimensions"` // a JSON object
	Aggregate  string    `json:"aggregate"`
	From       time.Time `json:"from"` // of its first window
	Windows    int64     `json:"windows"`
	Rows       int64     `json:"rows"`
	// Total is what its windows bill, and Emitted how much of it is in items. For a meter of last values they are the
	// latest level of the series, and the latest one that isn't waiting to be sent.
	Total   string `json:"total"`
	Emitted string `json:"emitted"`
	Held    int64  `json:"held"` // windows that are
}

// Filter selects windows. An empty field selects all.
type Filter struct {
	TenantKey, Meter string
	Dimensions       map[string]string // that a window must have, besides others
	From, To         time.Time         // when windows begin: From is included, To isn't
}

const seriesSQL = `
SELECT source, tenant_key, meter, dimensions, aggregate, min(from_at), count(*), sum(rows)::bigint,
       trim_scale(CASE aggregate WHEN 'last' THEN (array_agg(total ORDER BY from_at DESC))[1] ELSE sum(total) END)::text,
       trim_scale(CASE aggregate WHEN 'last' THEN coalesce((array_agg(total ORDER BY from_at DESC) FILTER (WHERE next_at IS NULL))[1], 0)
                  ELSE sum(emitted) END)::text,
       count(held)
  FROM weir.windows
 WHERE ($1 = '' OR tenant_key = $1)
   AND ($2 = '' OR meter = $2)
   AND ($3::jsonb = '{}' OR dimensions::jsonb @> $3::jsonb)
   AND from_at >= coalesce($4::timestamptz, '-infinity') AND from_at < coalesce($5::timestamptz, 'infinity')
 GROUP BY source, tenant_key, meter, dimensions, aggregate
 ORDER BY tenant_key, meter, source, dimensions
 LIMIT $6`

// ReadSeries returns what is counted, at most limit series.
func ReadSeries(ctx context.Context, db store.Queryer, f Filter, limit int) ([]Series, error) {
	dimensions := f.Dimensions
	if dimensions == nil {
		dimensions = map[string]string{}
	}
	return fetch.Structs[Series](ctx, db, "series", seriesSQL,
		f.TenantKey, f.Meter, dimensions, zeronull.Timestamptz(f.From), zeronull.Timestamptz(f.To), limit)
}
