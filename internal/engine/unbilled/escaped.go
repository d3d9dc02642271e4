package unbilled

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/machine"
)

// Escapes are the notes of one kind in one source.
type Escapes struct {
	Source, What string
	IDs          []int64
	Shares       []Difference // the largest first
}

// Difference is what billing them adds for one tenant.
type Difference struct {
	Tenant, Meter string
	Amount        string // "" if it isn't a sum or a count, or a row has no tenant or value
}

const mostNotes = 5000

const escapesSQL = `
SELECT source, what, ids,
       (SELECT json_agg(json_build_object('tenant', tenant_key, 'meter', meter, 'amount', trim_scale(amount)::text)
                        ORDER BY abs(amount) DESC NULLS LAST, tenant_key, meter)
          FROM (SELECT tenant_key, meter, CASE WHEN count(amount) = count(*) THEN sum(amount) END AS amount
                  FROM weir.escaped_usage('source_' || source, ids)
                 GROUP BY 1, 2) s)
  FROM weir.cursors c, unnest('{changed,copied,deleted}'::text[]) k (what), LATERAL (
       SELECT ARRAY(SELECT e.id
                      FROM weir.escaped_rows e
                     WHERE e.view = 'source_' || c.source AND e.what = k.what
                       AND (e.certain OR (e.what = 'deleted') <> pg_visible_in_snapshot(e.mark, c.snapshot))
                     ORDER BY e.id
                     LIMIT $1) AS ids
       OFFSET 0) notes
 WHERE ids <> '{}'
 ORDER BY source, what`

// ReadEscapes returns the oldest notes of each kind and attached table.
func ReadEscapes(ctx context.Context, db machine.DB) ([]Escapes, error) {
	return fetch.Structs[Escapes](ctx, db, "read escaped rows", escapesSQL, mostNotes)
}

// Words says which rows they are.
func (e Escapes) Words() string {
	return fmt.Sprintf("%s of source %s", units.Plural(len(e.IDs), e.What+" row"), e.Source)
}

// Parts returns their usage.
func (e Escapes) Parts() (parts []Part) {
	add := func(meter string, share Share) {
		parts = append(parts, Part{Meter: meter, Reason: Drift.Code, Why: Drift.Title, Share: share})
	}
	for _, d := range e.Shares {
		add(d.Meter, Share{Tenant: d.Tenant, Quantity: QuantityOf(d.Amount)})
	}
	if len(e.Shares) == 0 || len(e.IDs) == mostNotes {
		add("", UnknownRest)
	}
	return parts
}

// Settle removes the notes, and with bill records their usage.
func (e Escapes) Settle(ctx context.Context, tx pgx.Tx, bill bool) error {
	_, err := tx.Exec(ctx, `SELECT weir.settle_escaped('source_' || $1, $2, $3)`, e.Source, e.IDs, bill)
	return err
}
