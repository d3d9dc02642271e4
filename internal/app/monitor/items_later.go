package monitor

import (
	"context"
	"encoding/json"
	"maps"
	"slices"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// laterRange is how many ids a search for later items covers. No index has the keys of delivered items.
const laterRange = 1_000_000

// laterItemsSQL reads the items after the earliest place of each line. $4 is a JSON object of those places: a join
// could compare every item with every line.
const laterItemsSQL = `
SELECT d.id, l.line, coalesce((SELECT o.subject_ref FROM weir.outbox o WHERE o.id = d.id LIMIT 1), '')
  FROM weir.deliveries d
 CROSS JOIN LATERAL (
       SELECT CASE $2::text WHEN 'stop_the_line' THEN 'all'
                            WHEN 'per_source' THEN d.source
                            ELSE d.source || chr(31) || d.order_key END) l (line)
 WHERE d.exporter = $1
   AND d.id > $3 AND d.id <= $7
   AND d.id > ((SELECT $4::text::jsonb) ->> l.line)::bigint
   AND d.state = ANY ($5::text[])
 ORDER BY d.id DESC
 LIMIT $6`

// LaterSearch asks for the items that follow others in their lines. A line has the items that keep their order.
type LaterSearch struct {
	Lane   string
	Order  machine.Order
	After  map[string]int64 // an id for each line; at least one
	States []machine.State
	Most   int // items to read
}

// LaterItem is an item that a LaterSearch has found.
type LaterItem struct {
	ID         int64
	Line       string
	SubjectRef string
}

// ReadLaterItems calls visit for each item that it finds, the newest first. It reports whether there may be more.
func ReadLaterItems(ctx context.Context, db machine.DB, s LaterSearch, visit func(LaterItem)) (more bool, err error) {
	places, err := json.Marshal(s.After)
	if err != nil {
		return false, err
	}
	after := slices.Min(slices.Collect(maps.Values(s.After)))
	newest, err := fetch.Value[int64](ctx, db, "find the newest item", `SELECT coalesce(max(id), 0) FROM weir.deliveries`)
	if err != nil {
		return false, err
	}
	rows := fetch.Rows(ctx, db, "find later items with the same ordering key", laterItemsSQL,
		s.Lane, string(s.Order), after, string(places), s.States, s.Most, after+laterRange)
	read := 0
	var item LaterItem
	err = rows.Each([]any{&item.ID, &item.Line, &item.SubjectRef}, func() error {
		read++
		visit(item)
		return nil
	})
	return read == s.Most || newest > after+laterRange, err
}
