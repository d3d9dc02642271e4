package doctor

import (
	"context"
	"strings"

	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/usage/count"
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
	for name, m := range sorted.Map(d.Config.Usage.Meters) {
		if d.Config.Promises(m.Lane).LimitsSeries && m.MaxSeries > count.StripeSeries && len(m.Dimensions) > 0 && m.Aggregate != "last" {
			d.add("usage", Warn, "remove max_series, and use fewer dimensions or split the meter",
				"usage.meters.%s.max_series is %d, but Stripe takes only %d combinations of dimensions for a customer and meter", name, m.MaxSeries, count.StripeSeries)
		}
	}
}
