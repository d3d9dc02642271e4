package count

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// nullValuesSQL adds up what the passes have noted, for each meter that has had NULL within a week. It leaves out the
// meters that count such a row like any other.
const nullValuesSQL = `
SELECT meter, sum(noted.rows)::bigint, min(noted.first)
  FROM weir.usage_partitions p, jsonb_each(p.nulls) e (meter, tally),
       jsonb_to_record(tally) AS noted (rows bigint, first timestamptz, last timestamptz)
 WHERE noted.last > now() - interval '7 days'
 GROUP BY meter
HAVING (SELECT aggregate IN ('count', 'unique')
          FROM weir.meters m
         WHERE m.meter = e.meter
         ORDER BY valid_from DESC
         LIMIT 1) IS NOT TRUE
 ORDER BY meter`

// addNullValues says how many rows have had NULL as their value. That is right for the sum of no rows, but an ORM may
// also send NULL for a field that was meant to be 1.
func (in Inspector) addNullValues(ctx context.Context, cases *problem.Found) error {
	type tally struct {
		Meter string
		Rows  int64
		Since time.Time
	}
	const fix = "If NULL stands for no usage, no action is needed. If each such row is meant to count 1, change the " +
		"application to record 1. Then record the missing usage as new events, unless somebody has done so. This note " +
		"ends 7 days after the last such row."
	all, err := fetch.Structs[tally](ctx, in.DB, "count the rows whose value is NULL", nullValuesSQL)
	for _, t := range all {
		c := cases.Add(nullValues, fix, "Since %s, %s of meter %s had the value NULL, which counts as 0.",
			units.Time(t.Since), units.Plural(t.Rows, "row"), t.Meter)
		c.Meter = t.Meter
		c.Since = &t.Since
	}
	return err
}
