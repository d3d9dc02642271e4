package doctor

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/weir-relay/weir/usage/count"
)

// usage is the check of weir doctor whether raw usage can be counted.
func (d *Doctor) usage(ctx context.Context) {
	const check = "usage"
	if len(d.Config.Usage.Meters) == 0 {
		return
	}
	missing, err := d.lacks(ctx, needsUsage)
	if err != nil {
		d.trouble(check, err)
		return
	}
	if len(missing) > 0 {
		d.add(check, Fail, "GRANT them to the relay's role: see docs/roles.md", "the role lacks %s", strings.Join(missing, ", "))
		return
	}
	d.series()
	if d.Config.Several() {
		d.tenants(ctx)
	}
}

// series warns of meters that may send Stripe more combinations of dimensions than it takes.
func (d *Doctor) series() {
	for _, name := range slices.Sorted(maps.Keys(d.Config.Usage.Meters)) {
		m := d.Config.Usage.Meters[name]
		if d.Config.Bills(m.Lane) && d.Config.Billing(m.Lane).LimitsSeries && m.MaxSeries > count.StripeSeries && len(m.Dimensions) > 0 && m.Aggregate != "last" {
			d.add("usage", Warn, "remove max_series, and use fewer dimensions or split the meter",
				"usage.meters.%s.max_series is %d, but Stripe takes only %d combinations of dimensions for a customer and meter", name, m.MaxSeries, count.StripeSeries)
		}
	}
}

// needsUsage returns the missing privileges that counting uses.
const needsUsage = `
SELECT n.object || ' ' || n.privilege
  FROM (VALUES ('weir.usage', 'SELECT'), ('weir.customers', 'SELECT'), ('weir.edges', 'SELECT'), ('weir.past_windows', 'SELECT'),
               ('weir.usage_partitions', 'SELECT'), ('weir.cursors', 'SELECT'), ('weir.cursors', 'UPDATE'),
               ('weir.meters', 'SELECT'), ('weir.meters', 'INSERT'), ('weir.meters', 'UPDATE'),
               ('weir.windows', 'SELECT'), ('weir.windows', 'INSERT'), ('weir.windows', 'UPDATE'),
               ('weir.seen', 'SELECT'), ('weir.seen', 'INSERT'), ('weir.seen', 'DELETE'), ('weir.windows', 'DELETE'),
               ('weir.cutovers', 'SELECT'), ('weir.cutovers', 'INSERT'), ('weir.handovers', 'SELECT'),
               ('weir.tenants', 'SELECT'), ('weir.tenants', 'INSERT'), ('weir.tenants', 'UPDATE'),
               ('weir.strays', 'SELECT'), ('weir.strays', 'INSERT'), ('weir.strays', 'UPDATE'), ('weir.strays', 'DELETE'),
               ('weir.levels', 'SELECT'), ('weir.levels', 'INSERT'), ('weir.levels', 'UPDATE'), ('weir.levels', 'DELETE'), ('weir.weighted_meters', 'SELECT'),
               ('weir.accruals', 'SELECT'), ('weir.accruals', 'INSERT'), ('weir.accruals', 'UPDATE'), ('weir.accruals', 'DELETE'),
               ('weir.periods', 'INSERT'), ('weir.edges', 'INSERT'), ('weir.edges', 'UPDATE'), ('weir.edges', 'DELETE'),
               ('weir.thresholds', 'SELECT'), ('weir.crossings', 'INSERT'), ('weir.gauges', 'SELECT'), ('weir.gauges', 'UPDATE'),
               ('weir.flushes', 'SELECT'), ('weir.flushes', 'UPDATE'), ('weir.flushes', 'DELETE')) n (object, privilege)
 WHERE NOT has_table_privilege(n.object, n.privilege)
 UNION ALL
SELECT 'weir.usage_partitions UPDATE (rows, value)'
 WHERE NOT has_column_privilege('weir.usage_partitions', 'rows', 'UPDATE') OR NOT has_column_privilege('weir.usage_partitions', 'value', 'UPDATE')
 UNION ALL
SELECT 'weir.outbox INSERT' WHERE NOT has_any_column_privilege('weir.outbox', 'INSERT')
 UNION ALL
SELECT f::text || ' EXECUTE'
  FROM unnest('{weir.extend_usage,weir.trim_usage,weir.trim_windows,weir.adopt_usage,weir.identity,weir.flaw,weir.period,weir.series,weir.address,weir.period_total,weir.uncounted_usage,weir.cutover}'::regproc[]) f
 WHERE NOT has_function_privilege(f, 'EXECUTE')`
