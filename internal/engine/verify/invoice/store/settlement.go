package invoice

import (
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/machine"
)

// Decision says how much of a line's difference is carried forward or written off.
type Decision struct {
	Lane     string          `json:"lane"`
	Invoice  string          `json:"invoice"` // "" for usage that has no line
	Customer string          `json:"customer"`
	Meter    string          `json:"meter"`
	Start    time.Time       `json:"period_start"`
	End      time.Time       `json:"period_end"`
	Amount   decimal.Decimal `json:"amount"`
	Refused  string          `json:"refused,omitempty"` // why the usage can't be carried forward
	Warning  string          `json:"warning,omitempty"` // why carrying it may bill too much
	// OwnCost is what carried usage would have cost in its own period, and NewCost the most that it costs now.
	OwnCost Cost `json:"own_cost,omitzero"`
	NewCost Cost `json:"new_cost,omitzero"`
	// Intent says what a write-off means: "waived" or "billed_by_hand". Without one, a later correction needs a person.
	Intent string `json:"intent,omitempty"`
}

// Settlement is a Decision that isn't applied yet.
type Settlement struct {
	Decision
	line   *Stored        // as it was when this was planned
	items  *[]carriedItem // nil for a write-off; a pointer keeps Settlement comparable
	until  time.Time      // the decision may be taken back until then: the column review_until
	onto   *settle.Line   // the open line, if a person carries usage to it
	byHand bool           // the customer may have paid for what is written off: see openSQL
}

// carriedItem is enqueued once, or once for each event that a meter counts.
type carriedItem struct {
	*machine.Item
	copies int64
}
