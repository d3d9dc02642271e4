package ingest

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sorted"
)

// Total is what a tenant's meter has counted in an hour, day, month or billing period.
type Total struct {
	From  time.Time  `json:"from"` // when that begins
	Meter string     `json:"meter"`
	Group string     `json:"group,omitempty"` // the value of the dimension by which the request groups
	Rows  int64      `json:"rows"`
	Total string     `json:"total"`        // an exact decimal
	To    *time.Time `json:"to,omitempty"` // when a billing period ends
}

// report is the body of a response with totals.
type report struct {
	Usage   []Total `json:"usage"`
	Warning string  `json:"warning,omitempty"`
}

// keptSQL returns the meters that have ever kept a dimension, and whether they always have.
const keptSQL = `
SELECT meter, bool_and($2 = ANY (dimensions))
  FROM weir.meters
 WHERE $1 IN ('', meter)
 GROUP BY 1
HAVING bool_or($2 = ANY (dimensions))`

// checkGroups refuses a dimension that none of the meters keeps, and warns of totals that were counted without it.
func (r *report) checkGroups(ctx context.Context, tx pgx.Tx, meter, dimension string) error {
	always := map[string]bool{}
	var name string
	var kept bool
	err := fetch.Rows(ctx, tx, "read dimensions", keptSQL, meter, dimension).Each([]any{&name, &kept}, func() error {
		always[name] = kept
		return nil
	})
	if err != nil {
		return err
	}
	if len(always) == 0 && !slices.ContainsFunc(r.Usage, func(t Total) bool { return t.Group != "" }) {
		return refuse(http.StatusBadRequest, "weir can't group by %.100q, which isn't among the meter's dimensions: add "+
			"it to the meter's dimensions, and later usage can be grouped by it", dimension)
	}
	var without []string
	for _, t := range r.Usage {
		if t.Group == "" && !always[t.Meter] && !slices.Contains(without, t.Meter) {
			without = append(without, t.Meter)
		}
	}
	if without != nil {
		r.warn(fmt.Sprintf("some usage of %s has no group, because it was counted without the dimension %.100q",
			strings.Join(without, ", "), dimension))
	}
	return nil
}

const countedTotalSQL = `SELECT total FROM weir.period_total($1, $2, $3, $4, false)`

// totalPeriods gives each billing period the total that is billed: the windows of a maximum, of unique keys or of a
// level needn't add up to that. Groups have no such total, so it warns if theirs is another.
func (r *report) totalPeriods(ctx context.Context, tx pgx.Tx, tenant string) error {
	periods := map[string][]*Total{}
	for i, t := range r.Usage {
		name := t.Meter + " from " + t.From.Format(time.RFC3339Nano)
		periods[name] = append(periods[name], &r.Usage[i])
	}
	for name, groups := range sorted.Map(periods) {
		t := groups[0]
		billed, err := fetch.Value[decimal.NullDecimal](ctx, tx, "read the total of a period",
			countedTotalSQL, tenant, t.Meter, t.From, t.To)
		if err != nil {
			return err
		}
		sum := decimal.Zero
		for _, g := range groups {
			sum = sum.Add(decimal.RequireFromString(g.Total)) // Postgres has written it
		}
		switch {
		case !billed.Valid, billed.Decimal.Equal(sum):
		case len(groups) == 1 && t.Group == "":
			t.Total = billed.Decimal.String()
		default:
			r.warn(fmt.Sprintf("the groups of %s don't add up to the period's total of %s", name, billed.Decimal))
		}
	}
	return nil
}

func (r *report) warn(text string) {
	if r.Warning != "" {
		r.Warning += "; "
	}
	r.Warning += text
}
