package count

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/units"
)

// WrongMaximum names a row that has made a maximum too high.
type WrongMaximum struct {
	TenantKey, Meter string
	Dimensions       map[string]string // those of its series
	At               time.Time         // of the row
	// To is the highest true value in the row's window.
	To decimal.Decimal
	// Enqueued is a negative amount that somebody has already enqueued by hand to correct it. weir doesn't send it again.
	Enqueued decimal.Decimal
}

// Lowered is a window whose maximum was corrected. Values are exact decimals.
type Lowered struct {
	Source string    `json:"source"`
	From   time.Time `json:"from"`
	Was    string    `json:"was"`
	To     string    `json:"to"`
}

// ErrNoMaximum is returned by LowerMaximum if no window fits. Test for it with errors.Is.
var ErrNoMaximum = errors.New("no window has a higher maximum")

const lowerSQL = `
SELECT source, from_at, trim_scale(was)::text, trim_scale(total)::text
  FROM weir.lower_maximum($1, $2, $3, $4, $5::text::numeric, $6::text::numeric)
 ORDER BY source COLLATE "C"`

// LowerMaximum corrects a maximum. The next cut sends the difference to where the wrong value went, and a later value
// above the corrected one is billed as usual.
func LowerMaximum(ctx context.Context, tx pgx.Tx, m WrongMaximum) ([]Lowered, error) {
	if m.Dimensions == nil {
		m.Dimensions = map[string]string{}
	}
	lowered, err := fetch.Structs[Lowered](ctx, tx, "correct the maximum",
		lowerSQL, m.TenantKey, m.Meter, m.Dimensions, m.At, m.To.String(), m.Enqueued.String())
	if err == nil && len(lowered) == 0 {
		err = fmt.Errorf("%w than %s at %s for this tenant, meter and dimensions", ErrNoMaximum, m.To, units.Time(m.At))
		if !m.Enqueued.IsZero() {
			err = fmt.Errorf("%w, or weir hasn't sent a maximum yet that your --enqueued item could have corrected", err)
		}
	}
	return lowered, err
}
