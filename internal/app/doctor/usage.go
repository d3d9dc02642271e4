package doctor

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/home"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/usage/count"
)

// usage is the check of weir doctor whether raw usage can be counted, and whether it is.
func (d *Doctor) usage(ctx context.Context) {
	const check = "usage"
	if len(d.Config.Usage.Meters) == 0 {
		relays, err := home.Relays(ctx, d.db)
		if err != nil {
			d.trouble(check, err)
			return
		}
		if uncounted, err := count.Uncounted(ctx, d.db, Plans(relays)); err == nil && uncounted { // an error: the role need not read usage
			d.add(check, Fail, "add usage.meters to the configuration of a relay", "there is raw usage that no relay counts, so it isn't billed")
		}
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
	d.meters(ctx)
	d.series()
	p, err := count.ReadProgress(ctx, d.db)
	if err != nil {
		d.trouble(check, err)
		return
	}
	var held []string
	for _, w := range p.Waiting {
		if w.Held != "" {
			held = append(held, fmt.Sprintf("%s of %s (%s)", units.Plural(int(w.Windows), "window"), cmp.Or(w.Meter, w.Source), w.Held))
		}
	}
	for _, drift := range p.Drift {
		d.add(check, Fail, count.MendDrift, "%s", drift)
	}
	if p.InDoubt > 0 {
		d.add(check, Warn, "relays compare the provider's sums, and bill the difference; if that takes more than a day, weir reconcile list says why",
			"the provider has %s from before a failover, perhaps with another value", units.Plural(int(p.InDoubt), "item"))
	}
	for _, s := range p.Sources {
		if s.Source != count.Own {
			d.guarded(ctx, check, "source_"+s.Source)
		}
	}
	failure := d.cutFailure(ctx)
	for _, s := range p.Sources {
		switch age := time.Since(s.CutAt); {
		case s.Problem != "":
			problem, mend, _ := strings.Cut(s.Problem, ": ")
			d.add(check, Fail, mend, "%s: %s", s.Relation(), problem)
		case s.Uncounted && age > uncountedFor:
			d.add(check, Fail, "start a relay that has usage.meters; if one runs, its log says why", "there is usage in %s that isn't counted, and the last cut was %s ago", s.Relation(), units.Age(age))
		case s.Uncounted && failure != "":
			d.add(check, Fail, "remove the cause; the rows are kept", "there is usage in %s that isn't counted: %s", s.Relation(), failure)
		case len(held) == 0:
			d.add(check, OK, "", "%d rows of %s are counted", s.Rows, s.Relation())
		}
	}
	if len(held) > 0 {
		d.add(check, Fail, "remove the cause, as docs/usage.md says for each reason, or run weir usage write-off", "%s held: not billed", strings.Join(held, ", "))
	}
}

// cutFailure returns why a relay's cuts fail, or "" if none says so or the role may not read their reports.
func (d *Doctor) cutFailure(ctx context.Context) string {
	fleet, _ := monitor.ReadFleet(ctx, d.db)
	for _, r := range fleet.Relays {
		if r.Report != nil && r.Report.Usage != nil && r.Report.Usage.Error != "" {
			return sanitize.Line(r.Report.Usage.Error)
		}
	}
	return ""
}

// series warns of meters that may send Stripe more combinations of dimensions than it takes.
func (d *Doctor) series() {
	for _, name := range slices.Sorted(maps.Keys(d.Config.Usage.Meters)) {
		m := d.Config.Usage.Meters[name]
		if lane := d.Config.Lanes[m.Lane]; lane != nil && lane.Type == "stripe" && m.MaxSeries > count.StripeSeries && len(m.Dimensions) > 0 && m.Aggregate != "last" {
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
               ('weir.seen', 'SELECT'), ('weir.seen', 'INSERT'),
               ('weir.strays', 'SELECT'), ('weir.strays', 'INSERT'), ('weir.strays', 'UPDATE'), ('weir.strays', 'DELETE'),
               ('weir.flushes', 'SELECT'), ('weir.flushes', 'UPDATE'), ('weir.flushes', 'DELETE')) n (object, privilege)
 WHERE NOT has_table_privilege(n.object, n.privilege)
 UNION ALL
SELECT 'weir.usage_partitions UPDATE (rows, value)'
 WHERE NOT has_column_privilege('weir.usage_partitions', 'rows', 'UPDATE') OR NOT has_column_privilege('weir.usage_partitions', 'value', 'UPDATE')
 UNION ALL
SELECT 'weir.outbox INSERT' WHERE NOT has_any_column_privilege('weir.outbox', 'INSERT')
 UNION ALL
SELECT f::text || ' EXECUTE'
  FROM unnest('{weir.extend_usage,weir.trim_usage,weir.trim_windows,weir.adopt_usage,weir.identity,weir.flaw,weir.period,weir.series,weir.address}'::regproc[]) f
 WHERE NOT has_function_privilege(f, 'EXECUTE')`

// uncountedFor is how long usage may wait for a cut before something is wrong.
const uncountedFor = 5 * time.Minute
