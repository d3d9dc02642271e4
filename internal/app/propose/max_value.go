package propose

import (
	"context"
	"math"
	"strconv"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count"
)

// quantitiesSQL returns the largest usual quantity of a sample, and the largest of all. One that is over a million times
// the median isn't usual: it is what max_value is meant to catch.
const quantitiesSQL = `
SELECT coalesce(max(v) FILTER (WHERE v <= 1e6 * median), 0), coalesce(max(v), 0)
  FROM sampled, (SELECT percentile_disc(0.5) WITHIN GROUP (ORDER BY v) FROM sampled WHERE v > 0 AND v < 1e29) m (median)
 WHERE v > 0 AND v < 1e29`

// maxValue proposes a meter's max_value: the first power of ten that is at least 100 times the largest usual row. That
// leaves room for rows which the sample lacks, and for growth. It returns "" if no row has a quantity.
func (p *Proposal) maxValue(ctx context.Context, m Meter) string {
	if !(count.Meter{Aggregate: p.AggregateOf(m)}).ReadsValues() {
		return ""
	}
	var usual, largest float64
	err := p.catalog.readSample(ctx, p.table, "abs(("+m.Value+"\n)::float8) AS v", quantitiesSQL, &usual, &largest)
	if err != nil || usual == 0 {
		return ""
	}
	limit := math.Pow10(2 + int(math.Ceil(math.Log10(min(max(usual, 1), 1e27)))))
	text := strconv.FormatFloat(limit, 'f', -1, 64)
	if largest > limit {
		p.Note("A row of %s has %s %s, far more than the others. Check that row. "+
			"weir won't bill a row above the max_value of %s until you approve it.",
			p.Table, units.Thousands(strconv.FormatFloat(largest, 'f', -1, 64)), m.Name, units.Thousands(text))
	}
	return text
}
