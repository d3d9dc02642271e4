package follow

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Repeat is usage that weir has withheld or taken back, because its row was billed before.
type Repeat struct {
	Source     string     `json:"source"`
	Meter      string     `json:"meter"`
	Tenant     string     `json:"tenant"`
	Key        string     `json:"key"`
	At         time.Time  `json:"at"` // of the row
	Amount     string     `json:"amount"`
	TakenAt    time.Time  `json:"taken_at"`
	RebilledAt *time.Time `json:"rebilled_at"` // nil unless a person has undone it
}

// RepeatSum adds up the repeats of one table, tenant and meter.
type RepeatSum struct {
	Source string `json:"source"`
	Tenant string `json:"tenant"`
	Meter  string `json:"meter"`
	Amount string `json:"amount"`
	Rows   int64  `json:"rows"`
}

// RepeatFilter selects repeats. An empty field stands for all.
type RepeatFilter struct {
	Source string
	Tenant string
	Key    string
}

const repeatsSQL = `
SELECT source, meter, tenant_key, key, at, trim_scale(value)::text, taken_at, rebilled_at
  FROM weir.repeated_usage
 WHERE $1 IN ('', source) AND $2 IN ('', tenant_key) AND $3 IN ('', key)
 ORDER BY taken_at DESC, at, key
 LIMIT $4`

// List returns the latest repeats.
func (f RepeatFilter) List(ctx context.Context, db fetch.DB, limit int) ([]Repeat, error) {
	return fetch.Structs[Repeat](ctx, db, "read weir.repeated_usage", repeatsSQL, f.Source, f.Tenant, f.Key, limit)
}

const repeatSumsSQL = `
SELECT source, tenant_key, meter, trim_scale(sum(value))::text, count(*)
  FROM weir.repeated_usage
 WHERE $1 IN ('', source) AND $2 IN ('', tenant_key) AND $3 IN ('', key) AND rebilled_at IS NULL
 GROUP BY 1, 2, 3
 ORDER BY 1, 2, 3`

// Sums adds up the repeats that nobody has billed again.
func (f RepeatFilter) Sums(ctx context.Context, db fetch.DB) ([]RepeatSum, error) {
	return fetch.Structs[RepeatSum](ctx, db, "read weir.repeated_usage", repeatSumsSQL, f.Source, f.Tenant, f.Key)
}

const rebillSQL = `
SELECT source, tenant_key, meter, trim_scale(sum(value))::text, count(*)
  FROM weir.rebill_repeats($1, $2, $3, $4)
 GROUP BY 1, 2, 3
 ORDER BY 1, 2, 3`

// Rebill bills again what was taken back until a time, and returns it. The filter needs a Source.
func (f RepeatFilter) Rebill(ctx context.Context, db fetch.DB, until time.Time) ([]RepeatSum, error) {
	return fetch.Structs[RepeatSum](ctx, db, "bill the usage again", rebillSQL, f.Source, f.Tenant, f.Key, until)
}
