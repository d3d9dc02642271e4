package doctor

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/retention"
)

// This file estimates what it costs to send usage within seconds: disk space, and events at the provider.

const (
	earlyPayloadBytes = 200

	month = 30 * 24 * time.Hour

	earlyManual = "docs/billing/usage.md#send-usage-within-a-second"
)

// readEarlyInflows returns the inflows that are large enough to show a rate.
func (d *Doctor) readEarlyInflows(ctx context.Context) (all []retention.EarlyInflow, err error) {
	var meters []string
	for name, m := range d.Config.Usage.Meters {
		if m.SendsEarly() {
			meters = append(meters, name)
		}
	}
	if len(meters) == 0 {
		return nil, nil
	}
	all, err = retention.ReadEarlyInflows(ctx, d.db, meters)
	return slices.DeleteFunc(all, func(in retention.EarlyInflow) bool {
		return in.Items < fewEarlyItems || d.Config.Lanes[in.Lane] == nil
	}), err
}

// fewEarlyItems is what one busy series makes in a minute.
const fewEarlyItems = 60

// earlyPerDay returns how many early items a lane gets in a day.
func earlyPerDay(all []retention.EarlyInflow, lane string) (sum float64) {
	for _, in := range all {
		if in.Lane == lane {
			sum += in.Over(24 * time.Hour)
		}
	}
	return sum
}

// describeEarly returns what a meter's items cost. removes says whether any of the lane's items are ever removed.
func describeEarly(c *config.Config, in retention.EarlyInflow, removes bool) string {
	text := fmt.Sprintf(`meter %s, with "every: %s", made %s in the last %s. At that rate it sends about %s events a month`,
		in.Meter, units.Duration(c.Usage.Meters[in.Meter].Every), units.Thousands(fmt.Sprint(in.Items))+" items",
		units.Age(in.Within), roughCount(in.Over(month)))
	sizes := c.Keeping(in.Lane).Sizes(earlyPayloadBytes)
	if removes {
		text += ", and its items level off at about " + roughBytes(in.Over(24*time.Hour)*sizes.Kept(c.Lanes[in.Lane].Keep))
	} else {
		text += ", which add " + roughBytes(in.Over(month)*sizes.Old) + " each month"
	}
	if billing := c.Promises(in.Lane); c.Usage.Meters[in.Meter].Every < billing.UsefulEvery {
		text += fmt.Sprintf(`. With "every: %s", %s's sums and alerts would be nearly as up to date`,
			units.Duration(billing.UsefulEvery), billing.Name)
	}
	return text
}

// noteEvents has a note if a lane heads for events that its provider charges for.
func (d *Doctor) noteEvents(in retention.Inflow, early float64) {
	events := max(in.Over(month), early*month.Hours()/24)
	billing := d.Config.Promises(in.Lane)
	var fee string
	switch {
	case billing.ChargesEvents:
		fee = billing.Name + " charges for each event"
	case billing.IncludedEvents > 0 && events > billing.IncludedEvents:
		fee = "By public reports, " + billing.Name + "'s fee includes " + roughCount(billing.IncludedEvents) + " events"
	default:
		return
	}
	fewer := "raise usage.meters.METER.every for your busiest meters, so that they send less often: see " + earlyManual
	if early == 0 {
		fewer = "send fewer events by letting weir add up raw usage, with usage.meters.METER.every unset or long: " +
			"see docs/billing/usage.md"
	}
	d.add("events", Note, "ask "+billing.Name+" what these events cost, or "+fewer,
		"at its current rate, lane %s sends about %s events a month. %s", in.Lane, roughCount(events), fee)
}

// roughCount writes an estimate, such as 86,000, 2.6 million or 518 million.
func roughCount(n float64) string {
	switch {
	case n >= 10e6:
		return units.Thousands(fmt.Sprintf("%.0f", n/1e6)) + " million"
	case n >= 1e6:
		return fmt.Sprintf("%.1f million", n/1e6)
	}
	return units.Thousands(fmt.Sprint(int64(n/100+0.5) * 100))
}
