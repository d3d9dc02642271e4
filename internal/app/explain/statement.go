package explain

import (
	_ "embed" // the statements
)

// The long statements. Those that begin with a comment "Follows" need the statement that they name before them.
var (
	//go:embed sql/meters.sql
	metersSQL string
	//go:embed sql/name.sql
	nameSQL string
	//go:embed sql/surroundings.sql
	surroundingsSQL string
	//go:embed sql/sums.sql
	sumsSQL string
	//go:embed sql/series.sql
	seriesSQL string
	//go:embed sql/packs.sql
	packsSQL string
	//go:embed sql/bundles.sql
	bundlesSQL string
	//go:embed sql/summed.sql
	summedSQL string
	//go:embed sql/items.sql
	itemsSQL string
	//go:embed sql/item_sums.sql
	itemSumsSQL string
	//go:embed sql/event_items.sql
	eventItemsSQL string
	//go:embed sql/event_rows.sql
	eventRowsSQL string
	//go:embed sql/event_ids.sql
	eventIDsSQL string
	//go:embed sql/busy.sql
	busySQL string
	//go:embed sql/notable.sql
	notableSQL string
	//go:embed sql/hour_items.sql
	hourItemsSQL string
)
