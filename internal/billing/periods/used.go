package periods

import (
	"context"
	"time"

	"github.com/shopspring/decimal"
)

// Used is the usage that a wrong subscription concerns.
type Used struct {
	Sent    decimal.Decimal `json:"sent,omitzero"`
	Waiting decimal.Decimal `json:"waiting,omitzero"`
	// Formula is how the provider adds up the meter's events.
	Formula string `json:"formula,omitempty"`
	// Known is false if it wasn't added up.
	Known bool `json:"known,omitempty"`
}

// None reports whether there is known to be none.
func (u Used) None() bool { return u.Known && u.Sent.IsZero() && u.Waiting.IsZero() }

// used is Learner.Usage. A problem is still worth naming without its amount.
func (r *round) used(ctx context.Context, event string, since map[string]time.Time) Used {
	if r.Usage == nil {
		return Used{}
	}
	u, err := r.Usage(ctx, event, since, r.now)
	if err != nil {
		r.Logger.Debug("usage not added up", "meter", event, "error", err)
		return Used{}
	}
	u.Known = true
	return u
}
