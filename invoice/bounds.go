package invoice

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/machine"
)

// A line that equals the items is still wrong if raw usage was added up across its bounds, or a maximum within other
// ones. That happens if weir learns of a period late, or never.

// crossingSQL returns, for the lines $3 to $5 by their number, the windows that don't fit their bounds, with a payload
// like that of their items. A bound is the edge in its minute, if weir has one. An item that is stamped in that minute
// before the edge may be on either side. $6 has the tenants that the customers' items name.
const crossingSQL = `
WITH lines AS MATERIALIZED (
    SELECT l.*, t.tenant_key, m.meter
      FROM unnest($3::text[], $4::timestamptz[], $5::timestamptz[]) WITH ORDINALITY l (customer, begins, ends, n),
           LATERAL (SELECT c.tenant_key FROM weir.customers c WHERE hashtext(c.customer) = hashtext(l.customer) AND c.customer = l.customer AND c.exporter = $1
                     UNION
                    SELECT l.customer
                     UNION
                    SELECT jsonb_object_keys($6::text::jsonb -> l.customer)) t,
           (SELECT DISTINCT meter FROM weir.meters WHERE exporter = $1) m
), bounds AS MATERIALIZED (
    SELECT l.n, l.tenant_key, l.meter, b = l.begins AS opens,
           coalesce((SELECT max(e.at) FROM weir.edges e WHERE e.tenant_key = l.tenant_key AND e.at >= b AND e.at < b + interval '1 minute'
                        AND (l.meter = ANY (e.meters)) IS NOT FALSE), b) AS at
      FROM lines l, unnest(ARRAY[l.begins, l.ends]) b
), found AS (
    SELECT b.n, b.at, true AS crosses, w
      FROM bounds b, weir.cursors s,
           LATERAL (SELECT w FROM weir.windows w
                     WHERE (w.source, w.tenant_key, w.meter) = (s.source, b.tenant_key, b.meter) AND w.from_at > b.at - interval '61 minutes' AND w.from_at <= b.at
                       AND w.aggregate NOT IN ('max', 'unique')
                       AND (w.first_at < b.at AND w.last_at >= b.at OR w.billed_at BETWEEN date_trunc('minute', b.at, 'UTC') AND b.at)
                    OFFSET 0) w
     UNION ALL
    SELECT b.n, b.at, true, w
      FROM bounds b,
           LATERAL (SELECT w FROM weir.windows w
                     WHERE (w.tenant_key, w.meter) = (b.tenant_key, b.meter) AND w.aggregate IN ('max', 'unique')
                       -- The later period is exact if it was recounted, and the earlier one if the window has gained nothing in the later.
                       AND (w.first_at < b.at AND w.last_at >= b.at
                            AND CASE WHEN b.opens THEN NOT EXISTS (SELECT FROM weir.edges e WHERE e.tenant_key = b.tenant_key AND e.at = b.at AND e.recounted)
                                     ELSE w.billed_at >= b.at OR w.next_at IS NOT NULL END
                            OR w.billed_at BETWEEN date_trunc('minute', b.at, 'UTC') AND b.at)
                    OFFSET 0) w
     UNION ALL
    SELECT l.n, w.begins, false, w.w
      FROM lines l,
           LATERAL (SELECT w, p.begins, min(p.begins) OVER (PARTITION BY w.destination) AS first
                      FROM weir.windows w, weir.period(w.tenant_key, w.meter, greatest(w.first_at, l.begins + interval '1 minute')) p
                     WHERE (w.tenant_key, w.meter) = (l.tenant_key, l.meter) AND w.aggregate IN ('max', 'unique')
                       AND w.last_at >= l.begins + interval '1 minute' AND w.first_at < l.ends AND w.total <> 0) w
     WHERE w.begins > w.first
     UNION ALL
    SELECT l.n, l.ends, true, w.w -- a level that wasn't sent, since weir took a later one for that of the same period
      FROM lines l,
           LATERAL (SELECT w FROM weir.windows w
                     WHERE (w.tenant_key, w.meter) = (l.tenant_key, l.meter) AND w.aggregate = 'last' AND w.from_at >= l.begins AND w.from_at < l.ends AND w.last_at < l.ends
                       AND (SELECT until FROM weir.period(l.tenant_key, l.meter, l.ends - interval '1 second')) > l.ends + interval '1 minute'
                     ORDER BY w.from_at DESC, w.revision DESC
                     LIMIT 1) w
     WHERE (w.w).revision = 0 AND (w.w).next_at IS NULL
)
SELECT f.n, f.at, f.crosses, abs((f.w).total)::text, a.address ->> 'account', coalesce(a.mapping_version, ''),
       a.address - '{lane,account,mode}'::text[] || jsonb_build_object('value', '1', 'timestamp', floor(extract(epoch FROM f.at))::bigint)
  FROM found f, weir.address(f.w) a
 WHERE a.address ->> 'lane' = $1 AND a.address ->> 'mode' = $2
 AND (f.w).total <> 0
 ORDER BY f.n, f.at, 4`

// doubt takes back the verdict of a line that equals the items, since it may still be wrong by up to an amount. It then
// waits for a person, as one that differs does.
func (r *Result) doubt(code Code, amount decimal.Decimal, why string) {
	r.Status, r.Why = NotCompared, "the line equals the items, but "+why
	r.Causes = []Cause{{Code: code, Quantity: amount.Neg(), Possible: true, Why: meanings[code]}}
}

// doubtBounds takes back the verdict of equal lines whose windows don't fit their bounds, and adds a note to those that differ.
func (c *Config) doubtBounds(ctx context.Context, report *Report) error {
	lines := report.Lines
	var may bool
	if err := c.DB.QueryRow(ctx, mayReadHeldSQL).Scan(&may); err != nil || !may || len(lines) == 0 {
		return machine.Wrap("read windows", err)
	}
	var customers []string
	var starts, ends []time.Time
	for i := range lines {
		customers, starts, ends = append(customers, lines[i].Customer), append(starts, lines[i].Start), append(ends, lines[i].End)
	}
	tenants, _ := json.Marshal(report.tenants) // texts: it can't fail
	it := machine.Item{Exporter: c.Lane, Mode: c.Records.Mode(), SubjectKind: "window"}
	var n, noted int
	var at time.Time
	var crosses bool
	var total decimal.Decimal
	rows, err := c.DB.Query(ctx, crossingSQL, it.Exporter, it.Mode, customers, starts, ends, string(tenants))
	if err == nil {
		_, err = pgx.ForEachRow(rows, []any{&n, &at, &crosses, &total, &it.Account, &it.MappingVersion, (*[]byte)(&it.Payload)}, func() error {
			l := &lines[n-1]
			if u, readable := c.Records.Usage(&it); !readable || u.Customer != l.Customer || u.Meter != l.Meter || n == noted {
				return nil
			}
			why := "weir began a new period at " + at.UTC().Format(time.RFC3339) + ", within the line's, so the maximum or the keys may be billed twice"
			if crosses {
				why = fmt.Sprintf("weir didn't know in time of the bound at %s, so a window with a total of %s may have usage of both sides", at.UTC().Format(time.RFC3339), total)
			}
			switch noted = n; l.Status {
			case Equal:
				l.doubt(AcrossBound, total, why)
			case Differs:
				l.Notes = append(l.Notes, why)
			}
			return nil
		})
	}
	return machine.Wrap("read the windows at the lines' bounds", err)
}
