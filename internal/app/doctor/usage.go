package doctor

import (
	"context"
	"strings"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/follow"
)

// usage is the check of weir doctor whether raw usage can be counted.
func (d *Doctor) usage(ctx context.Context) {
	const check = "usage"
	if len(d.Config.Usage.Meters) == 0 {
		return
	}
	missing, err := d.lacks(ctx, needsUsage)
	if d.failed(check, err) {
		return
	}
	if len(missing) > 0 {
		d.add(check, Fail, "GRANT these privileges to the relay's role: see docs/operate/roles.md", "the role lacks %s",
			strings.Join(missing, ", "))
		return
	}
	d.series()
	d.tables(ctx)
	d.comparisons(ctx)
	if d.Config.Several() {
		d.tenants(ctx)
	}
}

// tables compares the database with usage.tables and usage.customers_query.
func (d *Doctor) tables(ctx context.Context) {
	const check = "tables"
	s := d.Config.Usage.Followed()
	if s.Absent() && d.Config.Usage.CustomersFrom == "" {
		return
	}
	differences, err := s.Differences(ctx, d.db)
	if d.failed(check, err) {
		return
	}
	for _, setting := range differences {
		d.add(check, Fail, follow.MigrateUp, "the database differs from the setting %s", setting)
	}
	faults, _ := follow.ReadFaults(ctx, d.db) // the inspection reports an error, and the problems
	for _, warning := range faults.Warnings {
		d.add(check, Warn, warning.Fix, "%s", warning.Text)
	}
	if unfed, err := s.Unfed(ctx, d.db); !d.failed(check, err) && len(unfed) > 0 {
		d.add(check, Note, "nothing to do if you insert raw usage or outbox rows; to bill a table of yours, add it to usage.tables",
			"these meters have no table, and no raw usage so far: %s", config.Some(unfed))
	}
}

// series warns of meters that may send Stripe more combinations of dimensions than it takes.
func (d *Doctor) series() {
	for name, m := range sorted.Map(d.Config.Usage.Meters) {
		if d.Config.Promises(m.Lane).LimitsSeries && m.MaxSeries > count.StripeSeries && len(m.Dimensions) > 0 && m.Aggregate != "last" {
			d.add("usage", Warn, "remove the setting max_series, and use fewer dimensions or split the meter",
				"usage.meters.%s.max_series is %d, but Stripe takes only %d combinations of dimensions for a customer and meter", name, m.MaxSeries, count.StripeSeries)
		}
	}
}
