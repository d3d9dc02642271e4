package subscription

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/setting"
)

// view is the shape of the view that maps a subscription's rows to items.
type view struct {
	name    string // as SQL
	keyType string
	columns string // those of weir.outbox that it has, as SQL
}

// The columns that a view must have, and those that it may have. All but key and xact are those of weir.outbox.
var (
	required = []string{"key", "xact", "tenant_key", "subject_ref", "mode", "payload"}
	optional = []string{"subject_kind", "exporter", "destination_account", "mapping_version", "order_key", "source", "traceparent",
		"quarantine_reason"}
)

func viewName(subscription string) string {
	return pgx.Identifier{"weir", "subscription_" + subscription}.Sanitize()
}

const columnsSQL = `
SELECT a.attname::text, format_type(a.atttypid, a.atttypmod), t.typnamespace = 'pg_catalog'::regnamespace AND t.typcategory <> 'A'
  FROM pg_attribute a
  JOIN pg_type t ON t.oid = a.atttypid
 WHERE a.attrelid = to_regclass($1) AND a.attnum > 0 AND NOT a.attisdropped
 ORDER BY a.attnum`

// readView reads the shape of a subscription's view. It refuses a column that it doesn't know: a misspelt exporter would
// send the items to the default lane.
func readView(ctx context.Context, tx pgx.Tx, subscription string) (view, error) {
	v := view{name: viewName(subscription)}
	rows, err := tx.Query(ctx, columnsSQL, v.name)
	if err != nil {
		return v, err
	}
	known := slices.Concat(required, optional)
	var found, mapped []string
	var column, kind string
	var plain bool
	_, err = pgx.ForEachRow(rows, []any{&column, &kind, &plain}, func() error {
		found = append(found, column)
		switch {
		case !slices.Contains(known, column):
			return fmt.Errorf("its view has the column %q, which isn't a column of an item: rename it or leave it out%s",
				column, setting.DidYouMean(column, known))
		case column == "xact" && kind != "xid8":
			return fmt.Errorf(`the column "xact" of its view has the type %s: select the table's column weir_%s, of type xid8`,
				kind, subscription)
		case column == "key" && !plain: // a cast to a domain would run its owner's code
			return fmt.Errorf(`the column "key" of its view has the type %s: cast it to a plain type, such as bigint, uuid or text`, kind)
		case column == "key":
			v.keyType = kind
		case column != "xact":
			mapped = append(mapped, column)
		}
		return nil
	})
	if err != nil {
		return v, err
	}
	if len(found) == 0 {
		return v, fmt.Errorf("its view is gone: create weir.subscription_%s again", subscription)
	}
	for _, column := range required {
		if !slices.Contains(found, column) {
			return v, fmt.Errorf("its view lacks the column %s: add it", column)
		}
	}
	v.columns = strings.Join(mapped, ", ")
	return v, nil
}
