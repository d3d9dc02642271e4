package report

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// Explanation is the window behind an item, and its rows as far as they are kept. Values are exact decimals.
type Explanation struct {
	Item       int64      `json:"item"`
	Value      string     `json:"value"` // of the item
	Source     string     `json:"source"`
	TenantKey  string     `json:"tenant_key"`
	Meter      string     `json:"meter"`
	Dimensions string     `json:"dimensions"` // a JSON object
	Aggregate  string     `json:"aggregate"`
	From       time.Time  `json:"from"`
	To         *time.Time `json:"to"` // nil: the billing period has no end yet
	// Total is what the window bills, by Counted rows. The item has the part that earlier ones didn't.
	Total   string `json:"total"`
	Counted int64  `json:"counted"`
	// Kept is how many of the rows are still in the table, and Rows the first of them by time.
	Kept int64 `json:"kept"`
	Rows []Row `json:"rows"`
}

// Row is a row of usage.
type Row struct {
	At         time.Time `json:"at"`
	Value      string    `json:"value"`
	Dimensions string    `json:"dimensions"` // a JSON object
	Key        string    `json:"key,omitempty"`
}

// ErrNoWindow is returned by Explain for an item that weir hasn't counted itself.
var ErrNoWindow = errors.New("weir has no raw usage for this item: either the item wasn't made from raw usage, or " +
	"retention has removed its window")

const itemWindowSQL = `
SELECT o.id, coalesce(o.payload ->> 'value', ''), w.source, w.tenant_key, w.meter, w.dimensions, w.aggregate, w.from_at,
       CASE WHEN isfinite(w.to_at) THEN w.to_at END, trim_scale(w.total)::text, w.rows,
       CASE w.aggregate WHEN 'time_weighted' THEN w.to_at - interval '1 microsecond' ELSE w.last_at END,
       coalesce(w.names, (SELECT m.dimensions FROM weir.meters m WHERE m.meter = w.meter AND m.valid_from <= w.from_at ORDER BY m.valid_from DESC LIMIT 1))
  FROM weir.items_by_id(ARRAY[$1::bigint]) o
  JOIN weir.windows w ON w.tenant_key = o.tenant_key
                     AND w.source = split_part(o.subject_ref, '/', 1)
                     AND starts_with(o.subject_ref, concat_ws('/', w.source, w.meter, to_char(w.from_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'), ''))
                     AND ` + store.ItemOfWindowSQL + `
 WHERE o.subject_kind = 'window'`

// windowRowsSQL finds the rows of a window among those of the query %s, which has the rows that the source $1 has
// counted.
const windowRowsSQL = `
SELECT r.at, trim_scale(r.value)::text, r.dimensions::text, coalesce(r.key, ''), count(*) OVER ()
  FROM (%s) r, weir.series(r.dimensions, $8) d
 WHERE r.tenant_key = $2 AND r.meter = $3 AND r.at BETWEEN $4 AND $5
   AND d.dimensions = $6
 ORDER BY r.at
 LIMIT $7`

// Explain returns the window behind an item, and at most limit of its rows. It reads all rows that are kept.
func Explain(ctx context.Context, db store.Queryer, item int64, limit int) (e Explanation, err error) {
	var last time.Time
	var names []string
	err = db.QueryRow(ctx, itemWindowSQL, item).Scan(&e.Item, &e.Value, &e.Source, &e.TenantKey, &e.Meter, &e.Dimensions, &e.Aggregate, &e.From, &e.To, &e.Total, &e.Counted, &last, &names)
	if errors.Is(err, pgx.ErrNoRows) {
		err = ErrNoWindow
	}
	if err != nil {
		return e, fmt.Errorf("explain item %d: %w", item, err)
	}
	rows := fetch.Rows(ctx, db, fmt.Sprint("explain item ", item),
		fmt.Sprintf(windowRowsSQL, store.WindowRowsSQL(e.Source, store.CountedSQL)),
		e.Source, e.TenantKey, e.Meter, e.From, last, e.Dimensions, limit, names)
	var row Row
	err = rows.Each([]any{&row.At, &row.Value, &row.Dimensions, &row.Key, &e.Kept}, func() error {
		e.Rows = append(e.Rows, row)
		return nil
	})
	return e, err
}
