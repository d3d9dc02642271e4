package settle

import (
	"errors"
	"time"
)

// Term is a time in which a subscription has one price for a meter. All names are the provider's ids.
type Term struct {
	Subscription string    `json:"subscription,omitempty"`
	Meter        string    `json:"meter"`
	Price        string    `json:"price,omitempty"` // "": the subscription's latest
	Start        time.Time `json:"start,omitzero"`
	End          time.Time `json:"end,omitzero"`

	// These are only known from an event.
	PeriodEnd time.Time `json:"period_end,omitzero"` // when its period was to be invoiced
	Next      string    `json:"next,omitempty"`      // the price that has replaced it; "" if none has
	Discounts []string  `json:"discounts,omitempty"` // at its end
}

// Update is what an event says about a subscription.
type Update struct {
	Event, Subscription string
	At                  time.Time
	// Priced has the meters that got a price (true) or lost their last one (false). "" means that any meter may have.
	Priced map[string]bool
	Ended  []Term // each begins with its period, even if its price came later
	Paused *bool  // nil unless it pauses or resumes the subscription
}

// ErrUnclear is returned, wrapped, by a reader that can't make a Line of what the provider shows.
var ErrUnclear = errors.New("weir can't tell what the usage costs")
