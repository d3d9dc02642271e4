package invoice

import (
	"context"
	"fmt"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
)

// A peak is a maximum, or a number of unique keys. The provider sums its items, but it is owed once for each period. If the
// provider drops a part of a period, the peak starts again, so the next line has the same seats or keys once more.

const peakOnce = "a maximum or a number of unique keys is billed once for each period, and another line may have the same"

// peaksSQL returns the numbers of those items of windows whose meters had such an aggregate at some time between $2 and $3.
// A subject_ref begins with the window's source, meter and start. It leaves out a peak that didn't start again, since
// its tenant has an edge of the kind price in the minute $5: no other line has that. It also returns those of
// time-weighted meters, with true.
const peaksSQL = `
SELECT DISTINCT w.n, m.aggregate = 'time_weighted'
  FROM unnest($1::text[], $2::timestamptz[], $3::timestamptz[], $4::text[], $5::timestamptz[])
       WITH ORDINALITY w (ref, begins, ends, tenant, resumes, n)
  JOIN (SELECT meter, aggregate, tstzrange(valid_from, lead(valid_from) OVER (PARTITION BY meter ORDER BY valid_from)) AS valid
          FROM weir.meters) m ON starts_with(substr(w.ref, strpos(w.ref, '/') + 1), m.meter || '/2')
 WHERE m.aggregate IN ('max', 'unique', 'time_weighted') AND m.valid && tstzrange(w.begins, w.ends)
   AND (SELECT bool_and(e.kind = 'price') AND max(e.at) >= w.resumes
          FROM weir.edges e
         WHERE e.tenant_key = w.tenant AND (m.meter = ANY (e.meters)) IS NOT FALSE
           AND e.at >= w.begins + interval '1 minute' AND e.at < w.resumes + interval '1 minute') IS NOT TRUE`

// notePeaks sets facts.Peak and facts.Ahead in the results that differ, and excuses the gaps whose peak a line has
// billed.
func (c *Config) notePeaks(ctx context.Context, results []Result) error {
	err := c.ledger().AtOnce(ctx, func(ctx context.Context, _ int, d ledger.Part) error {
		var asked []*Result
		var refs, tenants []string
		var starts, ends, resumes []time.Time
		for i := range results {
			if r := &results[i]; r.window != nil && r.window.Database == d.Label && r.Status == Differs {
				asked = append(asked, r)
				refs = append(refs, r.window.SubjectRef)
				starts = append(starts, r.Start)
				ends = append(ends, r.End)
				tenants = append(tenants, r.window.TenantKey)
				resumes = append(resumes, r.resumes)
			}
		}
		if len(asked) == 0 {
			return nil
		}
		// A role that counts no raw usage need not read its meters.
		may, err := fetch.Value[bool](ctx, d.DB, "read privileges",
			`SELECT has_table_privilege('weir.meters', 'SELECT') AND has_table_privilege('weir.edges', 'SELECT')`)
		if err != nil || !may {
			return err
		}
		var n int
		var weighted bool
		rows := fetch.Rows(ctx, d.DB, "read the aggregates of meters", peaksSQL, refs, starts, ends, tenants, resumes)
		return rows.Each([]any{&n, &weighted}, func() error {
			if r := asked[n-1]; weighted {
				r.facts.Ahead = r.Difference.Decimal.IsPositive() && !r.correctedEarlier
			} else {
				r.facts.Peak = true
			}
			return nil
		})
	})
	for i := range results {
		r := &results[i]
		switch covered := decimal.Min(r.restarted, r.Expected.Decimal.Sub(r.facts.CarriedIn)); {
		case !r.facts.Peak || !r.restarted.IsPositive() || !r.hasCause(NoLine):
		case covered.Equal(r.Expected.Decimal):
			r.excuse(fmt.Sprintf("%s of usage is on no line: the period's maximum or unique keys started again "+
				"at a new price, whose line bills %s", r.Expected.Decimal, r.restarted))
		case c.hasPolicy(r.Meter): // only the excess is lost
			r.Expected.Decimal = r.Expected.Decimal.Sub(covered)
			r.Difference.Decimal = r.Expected.Decimal.Neg()
			r.Causes[0].Quantity = r.Causes[0].Quantity.Add(covered)
		}
	}
	return err
}

// noteCarriedIn keeps an item apart from the period's peak if it is an earlier period's.
func (r *Result) noteCarriedIn(it *ledger.Entry) {
	if it.SubjectKind == CarryKind {
		r.facts.CarriedIn = r.facts.CarriedIn.Add(it.Value)
	}
}

// peak returns what a line is owed for its own period. What it lacks of that is its own difference.
func (r *Result) peak() decimal.Decimal {
	if r.Expected.Valid {
		return r.Expected.Decimal.Sub(r.facts.CarriedIn)
	}
	return r.Quantity.Sub(r.facts.CarriedIn)
}

// restarted returns the start and the peak of the line that follows a gap within the period of one invoice, if any.
func (a account) restarted(g *gap) (time.Time, decimal.Decimal) {
	for _, r := range a.lines {
		within := !r.InvoiceStart.IsZero() && Span{r.InvoiceStart, r.Start}.has(g.Start)
		if r.Meter == g.Meter && within && r.covers() != (Span{}) {
			return r.Start, r.peak()
		}
	}
	return time.Time{}, decimal.Zero
}
