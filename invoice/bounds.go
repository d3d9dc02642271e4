package invoice

import (
	"context"
	"fmt"
	"time"

	"github.com/shopspring/decimal"
)

// A line that equals the items is still wrong if raw usage was added up across its bounds, or a maximum within other
// ones. That happens if weir learns of a period late or never, and can't read the rows again.

// crossingSQL returns the windows that don't fit the lines' bounds. An item that
// is stamped in a bound's minute before the edge may be on either side. So may one at the bound itself, unless the
// provider cuts exactly there. A row names its meter if the window is about to be divided, or its edge to be learnt.
const crossingSQL = linesSQL + `, found AS (
    SELECT b.n, b.at, true AS crosses, w, b.kind
      FROM bounds b, weir.cursors s,
           LATERAL (SELECT w FROM weir.windows w
                     WHERE (w.source, w.tenant_key, w.meter) = (s.source, b.tenant_key, b.meter) AND w.from_at > b.at - interval '61 minutes' AND w.from_at <= b.at
                       AND w.aggregate NOT IN ('max', 'unique')
                       AND (w.first_at < b.at AND w.last_at >= b.at AND NOT (b.opens AND w.aggregate = 'last') -- a later level is right anyway
                            -- It may have an item in or after the bound's minute that wasn't taken back.
                            OR w.aggregate = 'time_weighted' AND w.from_at < b.at AND w.to_at > b.at
                           AND (w.undivided OR w.billed_at >= b.at OR w.revision > 1 AND w.from_at >= date_trunc('minute', b.at, 'UTC'))
                            OR (w.aggregate <> 'last' OR b.kind IS NULL) -- else addLevels knows the right level
                           AND w.billed_at BETWEEN date_trunc('minute', b.at, 'UTC') AND b.at
                           AND NOT (b.sharp AND coalesce(w.first_at, w.from_at) >= b.at))
                    OFFSET 0) w
     UNION ALL
    SELECT b.n, b.at, true, w, b.kind
      FROM bounds b,
           LATERAL (SELECT w FROM weir.windows w
                     WHERE (w.tenant_key, w.meter) = (b.tenant_key, b.meter) AND w.aggregate IN ('max', 'unique')
                       AND b.kind IS DISTINCT FROM 'price' -- they are owed once for the whole period
                       -- The later period is exact if it was recounted, and the earlier one if the window has gained nothing in the later.
                       -- Neither is certain if a move has brought other windows, since one of those may have billed this one's usage.
                       AND (w.first_at < b.at AND w.last_at >= b.at
                            AND CASE WHEN EXISTS (SELECT FROM weir.windows o
                                                   WHERE (o.tenant_key, o.meter, o.dimensions) = (w.tenant_key, w.meter, w.dimensions)
                                                     AND o.aggregate IN ('max', 'unique') AND o.brought IS NOT NULL) THEN true
                                     WHEN b.opens THEN NOT EXISTS (SELECT FROM weir.edges e WHERE e.tenant_key = b.tenant_key AND e.at = b.at AND e.recounted)
                                     ELSE w.billed_at >= b.at OR w.next_at IS NOT NULL END
                            OR w.billed_at BETWEEN date_trunc('minute', b.at, 'UTC') AND b.at AND NOT (b.sharp AND coalesce(w.first_at, w.from_at) >= b.at))
                    OFFSET 0) w
     UNION ALL
    SELECT l.n, w.begins, false, w.w, 'period'
      FROM lines l,
           LATERAL (SELECT w, p.begins, min(p.begins) OVER (PARTITION BY w.destination) AS first
                      FROM weir.windows w, weir.period(w.tenant_key, w.meter, greatest(w.first_at, l.begins + interval '1 minute')) p
                     WHERE (w.tenant_key, w.meter) = (l.tenant_key, l.meter) AND w.aggregate IN ('max', 'unique')
                       AND w.last_at >= l.begins + interval '1 minute' AND w.first_at < l.ends AND w.total <> 0) w
     WHERE w.begins > w.first
)
SELECT (f.w).tenant_key, a.address, a.mapping_version, f.at, f.n,
       CASE WHEN (f.w).torn_at IS NOT NULL OR f.kind IS NULL AND f.at > now() - interval '2 hours'
            THEN (f.w).meter ELSE '' END,
       f.at, f.crosses, abs((f.w).total)::text AS amount
  FROM found f, weir.address(f.w) a
 WHERE a.address ->> 'lane' = $1 AND a.address ->> 'mode' = $2
 AND (f.w).total <> 0
 ORDER BY f.n, f.at, amount`

// doubt takes back the verdict of a line that equals the items, since it may still be wrong by up to an amount. It then
// waits for a person, as one that differs does.
func (r *Result) doubt(code Code, amount decimal.Decimal, why string) {
	r.Status = NotCompared
	r.Why = "the line equals the items, but " + why
	r.Causes = []Cause{{Code: code, Quantity: amount.Neg(), Possible: true, Why: meanings[code]}}
}

// doubtBounds takes back the verdict of equal lines whose windows don't fit their bounds, and adds a note to those that differ.
func (c *comparison) doubtBounds(ctx context.Context) error {
	found, err := c.find(ctx, crossingSQL, c.tallies)
	noted := map[*tally]bool{}
	for _, f := range found {
		f.line.facts.Dividing = f.line.facts.Dividing || f.meter != ""
		// A declined update divides a period at one price, so either line may have the usage.
		if noted[f.line] || f.line.facts.Follows == (earlierLine{End: f.at.UTC(), Price: f.line.Price, Void: true}) {
			continue
		}
		noted[f.line] = true
		at := f.at
		total := f.amount
		why := "weir began a new period at " + at.UTC().Format(time.RFC3339) + ", within the line's, so the maximum or the keys may be billed twice"
		if f.flag {
			why = fmt.Sprintf("weir didn't know in time of the bound at %s, so a window with a total of %s may have usage of both sides", at.UTC().Format(time.RFC3339), total)
		}
		switch l := f.line; l.Status {
		case Equal:
			if terms, _ := c.terms(ctx, l); !terms.Trial { // the comparison notes the error
				l.doubt(AcrossBound, total, why)
			}
		case Differs:
			l.Notes = append(l.Notes, why)
			l.facts.Crossed = true
		}
	}
	return err
}
