package doctor

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/units"
)

// This file estimates what it costs to send usage within seconds: disk space, and events at the provider.

const (
	earlyItemBytes    = 900  // with its payload, and the room that its updates take
	mergedItemBytes   = 7    // its times and value in weir.merged_items
	mergedWindowBytes = 2300 // the item that stays, and the rest of that row

	// notableSaving, in bytes, is worth a note.
	notableSaving = 10 << 30

	month = 30 * 24 * time.Hour

	earlyManual = "docs/billing/usage.md#send-usage-within-a-second"
)

// readEarlyInflows returns the inflows that are large enough to show a rate.
func (d *Doctor) readEarlyInflows(ctx context.Context) (all []monitor.EarlyInflow, err error) {
	var meters []string
	for name, m := range d.Config.Usage.Meters {
		if m.SendsEarly() {
			meters = append(meters, name)
		}
	}
	if len(meters) == 0 {
		return nil, nil
	}
	all, err = monitor.ReadEarlyInflows(ctx, d.db, meters)
	return slices.DeleteFunc(all, func(in monitor.EarlyInflow) bool {
		return in.Items < fewEarlyItems || d.Config.Lanes[in.Lane] == nil
	}), err
}

// fewEarlyItems is what one busy series makes in a minute.
const fewEarlyItems = 60

// earlyItems is the forecast of a lane's early items. The levels are in bytes, and hold if the lane removes its items.
type earlyItems struct {
	perDay       float64
	mergedPerDay float64 // of those
	level        float64
	mergedLevel  float64 // the part of the meters whose items are merged
	saving       float64 // what the shortest usage.merge_after would take off level
}

// forecastEarly adds up the inflows of a lane.
func forecastEarly(c *config.Config, all []monitor.EarlyInflow, lane string) (sum earlyItems) {
	for _, in := range all {
		if in.Lane != lane {
			continue
		}
		level := earlyLevel(c, in, c.Usage.MergeAfter)
		sum.perDay += in.Over(24 * time.Hour)
		sum.level += level
		sum.saving += level - earlyLevel(c, in, config.LeastMergeAfter)
		if merges(c, lane) && canMerge(c, in) {
			sum.mergedPerDay += in.Over(24 * time.Hour)
			sum.mergedLevel += level
		}
	}
	return sum
}

// merges reports whether relays merge the items of a lane's windows before they remove them.
func merges(c *config.Config, lane string) bool {
	return c.Usage.MergeAfter > 0 && c.Usage.MergeAfter < c.Lanes[lane].Keep && c.Confirms(lane)
}

// canMerge reports whether usage.merge_after applies to a meter. Each item of a feature may have had another mapping.
func canMerge(c *config.Config, in monitor.EarlyInflow) bool {
	return c.Confirms(in.Lane) && c.Usage.Meters[in.Meter].Feature == ""
}

// earlyLevel returns the bytes at which a meter's items level off with some usage.merge_after, if their lane removes them.
func earlyLevel(c *config.Config, in monitor.EarlyInflow, mergeAfter time.Duration) float64 {
	keep := c.Lanes[in.Lane].Keep
	unmerged := in.Over(keep) * earlyItemBytes
	if mergeAfter == 0 || mergeAfter >= keep || !canMerge(c, in) {
		return unmerged
	}
	rest := keep - mergeAfter
	merged := in.Over(rest)*mergedItemBytes + in.Series*rest.Hours()*mergedWindowBytes
	return min(unmerged, in.Over(mergeAfter)*earlyItemBytes+merged)
}

// describeEarly returns what a meter's items cost. removes says whether any of the lane's items are ever removed.
func describeEarly(c *config.Config, in monitor.EarlyInflow, removes bool) string {
	text := fmt.Sprintf("meter %s, with every: %s, made %s in the last %s. At that rate it sends about %s events a month",
		in.Meter, units.Duration(c.Usage.Meters[in.Meter].Every), units.Thousands(fmt.Sprint(in.Items))+" items",
		units.Age(in.Within), roughCount(in.Over(month)))
	if removes {
		text += ", and its items level off at about " + roughBytes(earlyLevel(c, in, c.Usage.MergeAfter))
	} else {
		text += ", which add " + roughBytes(in.Over(month)*earlyItemBytes) + " each month"
	}
	if merges(c, in.Lane) && !canMerge(c, in) {
		text += ". They aren't merged, since the meter has a feature instead of an event"
	}
	if billing := c.Promises(in.Lane); c.Usage.Meters[in.Meter].Every < billing.UsefulEvery {
		text += fmt.Sprintf(". With every: %s, %s's sums and alerts would be nearly as fresh",
			units.Duration(billing.UsefulEvery), billing.Name)
	}
	return text
}

// mergeSooner is the cure for the disk space of early items.
const mergeSooner = "set usage.merge_after to 2d"

// noteSaving has a note if merging sooner would save much space.
func (d *Doctor) noteSaving(lane string, early earlyItems) {
	if early.saving >= notableSaving {
		d.add("disk", Note, mergeSooner+": see docs/operate/retention.md",
			"lane %s would take about %s less if its items were merged after two days", lane, roughBytes(early.saving))
	}
}

// noteEvents has a note if a lane heads for events that its provider charges for.
func (d *Doctor) noteEvents(in monitor.Inflow, earlyPerDay float64) {
	events := max(in.Over(month), earlyPerDay*month.Hours()/24)
	billing := d.Config.Promises(in.Lane)
	var fee string
	switch {
	case billing.ChargesEvents:
		fee = billing.Name + " charges for each event"
	case billing.IncludedEvents > 0 && events > billing.IncludedEvents:
		fee = "By public reports, " + billing.Name + "'s fee includes " + roughCount(billing.IncludedEvents)
	default:
		return
	}
	fewer := "give your busiest meters a longer every: see " + earlyManual
	if earlyPerDay == 0 {
		fewer = "let weir add up raw usage, with a long every or none: see docs/billing/usage.md"
	}
	d.add("events", Note, "ask "+billing.Name+" what they cost, or "+fewer,
		"lane %s heads for about %s events a month. %s", in.Lane, roughCount(events), fee)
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
