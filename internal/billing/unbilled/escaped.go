package unbilled

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/machine"
)

// Escapes are the notes of one kind in one source.
type Escapes struct {
	Source, What string
	IDs          []int64
	Shares       []problem.Share // what billing them adds, the largest first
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

// Offer adds the decision about them to their case. They can be billed only if all amounts are known.
func (e Escapes) Offer(c *problem.Case) {
	d := problem.Decision{Args: problem.Args{"source": e.Source, "what": e.What}}
	d.Text = sanitize.Line(e.Words() + ": " + Add(e.Parts()).Whose())
	if len(e.Shares) == 0 || slices.ContainsFunc(e.Shares, func(s problem.Share) bool { return s.Amount == "" }) {
		c.Offer(d, dismissEscapes)
	} else {
		c.Offer(d)
	}
}

var (
	billEscapes = &problem.Answer{Verb: "bill the difference", Name: "bill escaped rows", Apply: settleEscapes("billed"),
		Title: "Bill these rows as they are now",
		Effect: "weir bills the difference between each row and what it has counted for that row, dated at the row's time. " +
			"Your table stays as it is."}
	dismissEscapes = &problem.Answer{Verb: "dismiss", Name: "dismiss escaped rows", Apply: settleEscapes("dismissed"),
		Title:  "Leave the bill as it is",
		Effect: "weir forgets these writes, and bills only what it has counted. This can't be undone."}
)

// settleEscapes returns a function that removes the notes, and records their usage if that is to be billed.
func settleEscapes(outcome string) func(context.Context, pgx.Tx, problem.Args) (problem.Settled, error) {
	return func(ctx context.Context, tx pgx.Tx, args problem.Args) (problem.Settled, error) {
		found, err := ReadEscapes(ctx, tx)
		if err != nil {
			return problem.Settled{}, err
		}
		i := slices.IndexFunc(found, func(e Escapes) bool { return e.Source == args["source"] && e.What == args["what"] })
		if i < 0 {
			return problem.Settled{}, errors.New("none of these rows still waits for a decision")
		}
		e := found[i]
		_, err = tx.Exec(ctx, `SELECT weir.settle_escaped('source_' || $1, $2, $3)`, e.Source, e.IDs, outcome == "billed")
		return problem.Settled{Outcome: outcome, Rows: int64(len(e.IDs)), Shares: e.Shares}, err
	}
}
