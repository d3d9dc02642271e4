package invoice

import (
	"time"
)

// progress is weir.reconcilers.invoices_progress.
type progress struct {
	Mode     string       `json:"mode"`
	From     time.Time    `json:"from"` // all invoices that were created since then are read
	Position Position     `json:"position"`
	Prices   priceHistory `json:"price_history,omitzero"`
	// Seen has the highest item id at the last two rounds. Each item is looked at twice, since ids commit in any order.
	// The sweep finds what commits later still.
	Seen     [2]int64            `json:"seen"`
	SeenIn   map[string][2]int64 `json:"seen_in,omitempty"` // the same by label, for several databases
	ActiveAt time.Time           `json:"active_at"`         // when a round last saw a new item
	ReadAt   time.Time           `json:"read_at"`           // when one last read all new invoices
	SweptAt  time.Time           `json:"swept_at"`
	Unswept  string              `json:"unswept,omitempty"`  // why that sweep was incomplete
	Unlisted int                 `json:"unlisted,omitempty"` // how many sweeps save the listing of subscriptions
	Watched  []string            `json:"watched,omitempty"`  // customers who may have usage without a line
	Declined map[int64]string    `json:"declined,omitempty"` // by line, the amounts that couldn't be carried since the sweep
	Waits    map[int64]wait      `json:"waits,omitempty"`    // by line
}

const day = 24 * time.Hour

// wait is the time in which an open line may become cheap enough for a line's usage.
type wait struct {
	LastDay time.Time `json:"last_day"` // when that of the first such line begins
	Next    time.Time `json:"next"`     // until then, prices are only read again if the line's State changes
	State   string    `json:"state"`
}
