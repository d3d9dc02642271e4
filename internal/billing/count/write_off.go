package count

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype/zeronull"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// HeldFilter selects held usage. An empty field selects all.
type HeldFilter struct {
	TenantKey, Meter string
	Held             string    // the reason, as in Waiting
	Before           time.Time // windows that begin earlier
}

// WrittenOff is held usage of a tenant's meter that won't be billed.
type WrittenOff struct {
	TenantKey string `json:"tenant_key"`
	Meter     string `json:"meter"`
	Held      string `json:"held"`
	Windows   int64  `json:"windows"`
	// Amount is what the windows would have sent, as an exact decimal. For a meter of last values it is the highest level,
	// and for usage without a meter the sum of its values.
	Amount string `json:"amount"`
}

const writeOffSQL = `
SELECT tenant_key, meter, held, windows, trim_scale(amount)::text
  FROM weir.write_off_usage(nullif($1, ''), nullif($2, ''), nullif($3, ''), $4)
 ORDER BY tenant_key COLLATE "C", meter COLLATE "C", held COLLATE "C"`

// WriteOff gives up what the selected windows owed when they were held. Usage that came later is still billed. Windows
// that only wait for a lock aren't selected. Counting waits until tx ends; roll it back for a preview.
func WriteOff(ctx context.Context, tx pgx.Tx, f HeldFilter) ([]WrittenOff, error) {
	return fetch.Structs[WrittenOff](ctx, tx, "write off held usage",
		writeOffSQL, f.TenantKey, f.Meter, f.Held, zeronull.Timestamptz(f.Before))
}
